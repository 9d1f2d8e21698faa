name: demo
hosts:
  - {name: a, address: 192.0.2.1, myid: 2, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry, registry_web]}
  - {name: b, address: 192.0.2.2, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
  - {name: c, address: 192.0.2.3, myid: -1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}

#| myids.yml:4: hosts[1].myid: 2 is already the id of a
#|   hint: give each zookeeper host its own id, or remove `myid` from all of them
#| myids.yml:5: hosts[2].myid: -1 is out of range
#|   hint: write a number greater than or equal to 0
