name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [docker]}
apps:
  fine:
    cmd: run
    env:
      DB_PASSWORD: {secret: db}
      API_TOKEN: {secret: "env:API_TOKEN"}
    secrets: {db: {source: /db/password}}
  undefined:
    env: {DB_PASSWORD: {secret: tr0ub4dor}}
    secrets: {db: {source: /db/password}}
  ambiguous:
    env: {DB_PASSWORD: {secret: "env:DB"}}
    secrets: {"env:DB": {source: /db/password}}
  none:
    env: {DB_PASSWORD: {secret: db}}
    secrets: [db]

#| secrets_of_marathon.yml:12: apps.undefined.env.DB_PASSWORD.secret: is neither a reference to a secret nor a name that the app's `secrets` defines
#|   hint: define the name under `secrets`, or: store the secret in the environment, a file with mode 600 or the keyring, and write env:NAME, file:PATH or keyring:SERVICE/USER here; if this file contained the secret, change the secret
#| secrets_of_marathon.yml:16: apps.ambiguous.secrets.env:DB: the name of a Marathon secret must not look like a reference
#|   hint: choose a name that does not begin with env:, file: or keyring:
#| secrets_of_marathon.yml:18: apps.none.env.DB_PASSWORD.secret: is neither a reference to a secret nor a name that the app's `secrets` defines
#|   hint: define the name under `secrets`, or: store the secret in the environment, a file with mode 600 or the keyring, and write env:NAME, file:PATH or keyring:SERVICE/USER here; if this file contained the secret, change the secret
#| secrets_of_marathon.yml:19: apps.none.secrets: expected a mapping, got a list
#|   hint: write `NAME: {source: …}` lines
