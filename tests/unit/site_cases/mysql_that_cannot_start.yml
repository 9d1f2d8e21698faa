name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
mysql:
  mem: 128
  instances: 2
  host_port: 3306
  user: root
  database: MySQL

#| mysql_that_cannot_start.yml:7: mysql.mem: MySQL does not start with 128 MB (section 6.3)
#|   hint: set 1024, the default
#| mysql_that_cannot_start.yml:8: mysql.instances: 2 servers would share the data directory /opt/mysql and corrupt it
#|   hint: keep 1; define another server as an app with a directory of its own
#| mysql_that_cannot_start.yml:9: mysql.host_port: 2 instances cannot share the port 3306 of one host (section 6.3)
#|   hint: set 0: Mesos assigns a port to each
#| mysql_that_cannot_start.yml:9: mysql.host_port: 3306 is outside mesos.slave.ports [8401-8599,8601-9100]: no offer contains it (section 6.3)
#|   hint: set 0, or a port within these ranges
#| mysql_that_cannot_start.yml:10: mysql.user: the user root already exists, and has mysql.root_password
#|   hint: choose another name
#| mysql_that_cannot_start.yml:11: mysql.database: MySQL is a system database of MySQL
#|   hint: choose another name
