name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [zookeeper, mesos_master]}
zookeeper:
  allow_even: true

#| single_member_ensemble.yml:2: hosts: one mesos_master host is not fault tolerant: if it fails, the cluster stops
#|   hint: use an odd number, at least 3, or accept this with mesos.master.allow_even: true
