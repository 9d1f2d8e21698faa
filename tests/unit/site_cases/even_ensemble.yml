name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [zookeeper, mesos_master]}
  - {name: b, address: 192.0.2.2, roles: [zookeeper, mesos_master]}
  - {name: c, address: 192.0.2.3, roles: [zookeeper, mesos_master]}
  - {name: d, address: 192.0.2.4, roles: [zookeeper, mesos_master]}

#| even_ensemble.yml:2: hosts: 4 mesos_master hosts tolerate no more failures (1) than 3 would
#|   hint: use an odd number, at least 3, or accept this with mesos.master.allow_even: true
#| even_ensemble.yml:2: hosts: 4 zookeeper hosts tolerate no more failures (1) than 3 would
#|   hint: use an odd number, at least 3, or accept this with zookeeper.allow_even: true
