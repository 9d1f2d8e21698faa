name: c
hosts:
  - {name: node1, address: 127.0.1.3, roles: [docker]}
