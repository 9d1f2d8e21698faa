name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [docker]}
ssh: {known_hosts: ~no-such-user/known_hosts, become_password: "file:~no-such-user/sudo"}
apps:
  db:
    cmd: run
    env: {DB_PASSWORD: {secret: "file:~no-such-user/db"}}

#| homes_of_unknown_users.yml:4: ssh.become_password: the path begins with the home of an unknown user
#|   hint: write an absolute path
#| homes_of_unknown_users.yml:4: ssh.known_hosts: no user no-such-user on this machine
#|   hint: write the full path instead of ~
#| homes_of_unknown_users.yml:8: apps.db.env.DB_PASSWORD.secret: the path begins with the home of an unknown user
#|   hint: write an absolute path
