name: 12
ssh: [root]
hosts:
  - {name: a, address: 192.0.2.1, roles: docker, ssh: {port: "22", become: yes, key: 1}}
zookeeper: {allow_even: maybe, tick_time: 2.5, init_limit: 0}
mesos: {version: 0.28, cluster: 2016, master: 1, slave: {cpus: 0, mem: .inf}}
approvals: restart-docker
images: []

#| kinds_of_values.yml:1: name: expected a string, got a number
#|   hint: put the value in quotes
#| kinds_of_values.yml:2: ssh: expected a mapping, got a list
#|   hint: write `key: value` lines, or {key: value}
#| kinds_of_values.yml:4: hosts[0].roles: expected a list, got a string
#|   hint: write `- …` lines, or [a, b]
#| kinds_of_values.yml:4: hosts[0].ssh.become: unknown value 'yes'
#|   hint: known: none, sudo
#| kinds_of_values.yml:4: hosts[0].ssh.key: expected a string, got a number
#|   hint: put the value in quotes
#| kinds_of_values.yml:4: hosts[0].ssh.port: expected a whole number, got a string
#|   hint: write decimal digits, without quotes
#| kinds_of_values.yml:5: zookeeper.allow_even: expected true or false, got a string
#|   hint: write true or false
#| kinds_of_values.yml:5: zookeeper.init_limit: 0 is out of range
#|   hint: write a number greater than or equal to 1
#| kinds_of_values.yml:5: zookeeper.tick_time: expected a whole number, got a decimal number
#|   hint: write decimal digits, without quotes
#| kinds_of_values.yml:6: mesos.cluster: expected a string, got a number
#|   hint: put the value in quotes
#| kinds_of_values.yml:6: mesos.master: expected a mapping, got a number
#|   hint: write `key: value` lines, or {key: value}
#| kinds_of_values.yml:6: mesos.slave.cpus: 0 is out of range
#|   hint: write a number greater than or equal to 0.001
#| kinds_of_values.yml:6: mesos.slave.mem: not a finite decimal number
#|   hint: write it in decimal digits, or put it in quotes
#| kinds_of_values.yml:6: mesos.version: expected a string, got a decimal number
#|   hint: put the value in quotes
#| kinds_of_values.yml:7: approvals: expected a list, got a string
#|   hint: write `- …` lines, or [a, b]
#| kinds_of_values.yml:8: images: expected a mapping, got a list
#|   hint: write `key: value` lines, or {key: value}
