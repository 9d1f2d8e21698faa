# The source document's cluster: three hosts, each of them everything. A complete example: every parameter stands here,
# and each value under the sections is also the default unless its comment says otherwise, so that a file of your own
# needs `name`, `ssh`, `hosts`, and what differs. Numbers in parentheses are the document's sections.
# parameters/README.md says how to point this at your own hosts, and how secrets are referred to.

name: production # records are filed under it

# How every host is reached. A host may override single fields under an `ssh:` of its own.
ssh:
  user: root # as in the document; with another user set `become: sudo`
  port: 22
  key: ~/.ssh/id_ed25519 # default: what the SSH agent and ~/.ssh offer. Relative paths start at this file's folder
  known_hosts: ~/.ssh/known_hosts # a host whose key is not in there is refused
  become: none # none | sudo
  become_password: null # a reference to sudo's password, for instance env:RUNBOOK_SUDO; null: sudo asks for none
  gateway: null # a host that connections go through: {address: …, user: …, port: 22, key: …}

# The hosts (0.2). `address` is also what their services advertise as ip and hostname (2.2.4).
# Roles: zookeeper, mesos_master, mesos_slave, marathon, docker, registry, registry_web.
hosts:
  - name: node1
    address: 10.142.233.154
    # The registry and its page run on one host; every host with the role docker is told to trust the registry.
    roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry, registry_web]
    # Optional for each host; these are the defaults.
    ssh: {} # overrides of the site's `ssh:`
    myid: 1 # (2.2.1) default: the position among the zookeeper hosts, from 1
    slave: # what this host's slave offers, where it differs from mesos.slave
      cpus: null
      mem: null
      attributes: {} # added to mesos.slave.attributes
  - name: node2
    address: 10.142.233.155
    roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]
  - name: node3
    address: 10.142.233.156
    roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]

# (1, 2.2.1, 2.2.2) The ensemble that Hadoop's distribution installed.
zookeeper:
  version: 3.4.6-169--1 # (0.3) what is expected to be found; default null: whichever is installed
  home: /usr/hdp/2.4.0.0-169/zookeeper # (1.2) bin/zkServer.sh is in it
  conf_dir: /etc/zookeeper/conf # (2.2.2) zoo.cfg is in it
  data_dir: /var/lib/zookeeper # (1.3) myid must be in it; 2.2.1 puts it into conf_dir, where nothing reads it
  log_dir: /usr/hdp/2.4.0.0-169/zookeeper/logs # (1.2)
  pid_dir: /var/lib/zookeeper # zkServer.sh's own default is data_dir
  client_port: 2181 # (1.1)
  quorum_port: 2888 # (2.2.2)
  election_port: 3888 # (2.2.2)
  allow_even: false # true accepts an even number of members, or a single one
  tick_time: 2000 # milliseconds
  init_limit: 10 # ticks
  sync_limit: 5 # ticks

# (2, 3) Masters and slaves come in one package.
mesos:
  package: mesos # (2.1)
  version: 0.28.0-2.0.16.centos701406 # (2.1)
  zk_path: /mesos # (1.1)
  cluster: null # a name for the master's page
  master:
    port: 8150 # (2.2.5)
    work_dir: /var/lib/mesos # holds the replicated log
    log_dir: /var/log/mesos # (2.2.7)
    allow_even: false # true accepts an even number of masters, or a single one
  slave:
    port: 5051 # Mesos' default; the master's page reads sandboxes from it, so it should be reachable, too
    work_dir: /var/lib/mesos # 0.28.0 would use /tmp/mesos, which systemd-tmpfiles clears
    containerizers: docker,mesos # the document leaves Mesos' default, mesos, with which chapters 5 and 6 cannot work
    executor_registration_timeout: 5mins # Mesos' default is one minute: too short for loading an image
    # (3.3) The document has [8400-9100], which contains the ports of the registry and of its page.
    ports: "[8401-8599,8601-9100]"
    cpus: null # null: all that Mesos finds. Masters and ZooKeeper on the same host need their share
    mem: null # MB; null: what Mesos finds, less 1 GB
    attributes: {} # for instance {rack: r1}

# (2.2.7) One log file a program.
syslog:
  config: /etc/rsyslog.d/mesos.conf
  log_dir: /var/log/mesos
  programs: [marathon, chronos, mesos-master, mesos-slave]

# (4) Marathon comes as an RPM that was fetched elsewhere.
marathon:
  artifact: marathon # its key under `artifacts`
  package: marathon
  version: 1.1.1-1.0.472.el7 # (4.1)
  http_port: 8080 # (5.3)
  zk_path: /marathon # (4.2)
  libprocess_port: null # the port at which masters reach the framework; null: any free one

# (5.1)
docker:
  package: docker-engine
  version: null # null: the newest in the yum repository. The document found 1.11.1 (0.3)

# (6) MySQL as a Docker task of Marathon.
mysql:
  app: mysql # Marathon's id for it
  image: mysql # its key under `images`
  cpus: 0.5
  mem: 1024 # MB; (6.3) with 128 it does not start
  instances: 1
  container_port: 3306
  host_port: 0 # (6.3) 0: any out of mesos.slave.ports
  user: test
  password: env:RUNBOOK_MYSQL_PASSWORD # the document writes both passwords into the app's definition
  root_password: env:RUNBOOK_MYSQL_ROOT_PASSWORD
  database: BucketList # as MYSQL_DATABASE; the document's MYSQL_DB does nothing
  volume: /opt/mysql # on the host; the document has none and loses the data with the container
  host: node1 # the slave that holds the volume; default null: the first slave of this file

# (7) The private registry.
registry:
  image: registry # its key under `images`
  container: registry
  port: 8600 # (7.3)
  container_port: 5000
  data_dir: /opt/registry # (7.3)
  delete_enabled: true # (7.5.2)
  security: insecure # (7.2) insecure: plain HTTP | tls: needs `tls` below
  tls: null # {certificate: …, key: …, ca: …}, files in PEM
  user: null # with tls: the user that the registry asks for
  password: null # a reference to its password

# (8) The registry's web page.
registry_web:
  image: registry_web # its key under `images`
  container: registry-web
  port: 8400 # (8.2)
  container_port: 8080
  variables: host_port # (8.2) REGISTRY_HOST and REGISTRY_PORT | url: REGISTRY_URL, which the image reads from 0.1.0 on

open_ports: 8000-9100 # (2.2.5) what the firewall lets in

# (5.3) Images reach the hosts as archives of `docker save`, which `runbook images save` makes on a machine that can
# pull them; it also prints their sha256. The zeros are to be replaced: an archive with another sum is refused.
images:
  centos:
    tag: centos:7.2.1511 # the document's `latest` of June 2016
    file: ../images/centos.tar
    sha256: "0000000000000000000000000000000000000000000000000000000000000000"
  mysql:
    tag: mysql:5.7.13 # the document's `latest` of June 2016
    file: ../images/mysql.tar
    sha256: "0000000000000000000000000000000000000000000000000000000000000000"
  registry:
    tag: registry:2.3.0 # (0.3, 7.1) `latest`, which 7.1 saves, was version 1 of it until July 2016
    file: ../images/registry.tar
    sha256: "0000000000000000000000000000000000000000000000000000000000000000"
  registry_web:
    tag: hyper/docker-registry-web:v0.0.4 # the last that reads REGISTRY_HOST and REGISTRY_PORT
    file: ../images/hyper_registry_web.tar
    sha256: "0000000000000000000000000000000000000000000000000000000000000000"

# (4.1) Files that are brought to the hosts.
artifacts:
  marathon:
    file: ../packages/marathon-1.1.1-1.0.472.el7.x86_64.rpm
    sha256: "0000000000000000000000000000000000000000000000000000000000000000"

# Marathon apps by id, as its API takes them. A value under `env` may be {secret: "env:NAME"}.
apps:
  hello: # (4.3)
    cmd: while true; do ( echo "HTTP/1.0 200 Ok"; echo; echo "Hello World" ) | nc -l $PORT; done
    cpus: 0.1
    mem: 16
    instances: 1
  centos-marathon: # (5.3)
    container: {type: DOCKER, docker: {image: "centos:7.2.1511"}}
    instances: 3
    cpus: 0.5
    mem: 256
    cmd: while sleep 10; do date -u +%T; done

approvals: [] # gates approved in advance for runs without a person, for instance restart-docker
