name: a
hosts:
  - {name: node1, address: 127.0.1.1, roles: [docker]}
mesos: {zk_digest: "env:DIGEST"}
