name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [docker]}
mysql: {app: db}
apps:
  db: {cmd: run}
  web: {id: /api, cmd: run}
  /api: {id: api, cmd: run, env: [A]}
  /db: {cmd: run}
  /web: {cmd: run}

#| apps.yml:6: apps.db: the section `mysql` already defines the app db
#|   hint: choose another id for one of them
#| apps.yml:7: apps.web.id: the id differs from the app's key web
#|   hint: remove `id`
#| apps.yml:8: apps./api.env: expected a mapping, got a list
#|   hint: write `NAME: value` lines
#| apps.yml:9: apps./db: the section `mysql` already defines the app db
#|   hint: choose another id for one of them
#| apps.yml:10: apps./web: `apps.web` already defines the app web
#|   hint: choose another id for one of them
