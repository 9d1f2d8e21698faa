name: b
hosts:
  - {name: node1, address: 127.0.1.2, roles: [docker]}
