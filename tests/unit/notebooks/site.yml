name: practice
hosts:
  - name: node1
    address: 127.0.0.1
    roles: [zookeeper]
    ssh: {port: 1}
zookeeper: {allow_even: true, client_port: 9}
apps: {keeper: {cmd: sleep 9, env: {PASSWORD: {secret: "env:PRACTICE_SECRET"}}}}
