name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry, registry_web]}
  - {name: b, address: 192.0.2.2, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
  - {name: c, address: 192.0.2.3, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
marathon: {http_port: 80}
registry: {port: 5000}
mesos: {slave: {ports: [31000-32000]}}
open_ports: 8100-8599

#| ports_outside_open_ports.yml:6: marathon.http_port: marathon.http_port 80 is outside open_ports [8100-8599]: it is not reachable from outside the cluster
#|   hint: choose a port within open_ports, or add this port to open_ports if the firewall allows it
#| ports_outside_open_ports.yml:7: registry.port: registry.port 5000 is outside open_ports [8100-8599]: it is not reachable from outside the cluster
#|   hint: choose a port within open_ports, or add this port to open_ports if the firewall allows it
#| ports_outside_open_ports.yml:8: mesos.slave.ports: mesos.slave.ports [31000-32000] exceed open_ports [8100-8599]: tasks would get ports that are not reachable from outside the cluster (section 3.3)
#|   hint: choose ranges within open_ports, or add these ports to open_ports if the firewall allows them
