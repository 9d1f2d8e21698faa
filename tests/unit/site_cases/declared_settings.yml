name: demo
hosts:
  - name: a
    address: 192.0.2.1
    roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]
    zookeeper: {flags: {}}
    master: {settings: {}}
    docker: {settings: {bridge: br0}}
  - {name: b, address: 192.0.2.2, roles: [docker], marathon: {flags: {max_apps: 9}}}
zookeeper:
  allow_even: true
  settings:
    tickTime: 3000
    autopurge.*: 1
    autopurge.purgeInterval: 1
    4lw.commands.whitelist: "*"
    maxClientCnxns: many
    forceSync: false
    ssl.keyStore.password: hunter22
mesos:
  master:
    allow_even: true
    allowed_flags: [roles]
    flags:
      --offer_timeout: 1mins
      no-root_submissions: true
      roles: web
      MESOS_QUORUM: 1
      MESOS_REGISTRY: in_memory
      credentials: file:///etc/mesos/credentials
      weights: "a=1\nb=2"
      quiet: on
  slave:
    flags: {gc_disk_headroom: 0.10, gc_delay: 010, strict: False, hooks: [a], resources: "disk:1", docker: ""}
marathon:
  flags:
    http_credentials: me:hunter22
    http_endpoints: http://me:hunter22@example.org/
    launch_tokens: 50
    JAVA_OPTS: -Xmx512m -Dfile.encoding=UTF-8
    ha: true
    disable_ha: true
    disable_http: true
docker:
  settings:
    bip: 10.9.0.1/24
    no-new-privileges: true
    live-restore: on
    log-opts: {max-file: 3}
    insecure-registries: null

#| declared_settings.yml:6: hosts[0].zookeeper.flags: unknown parameter
#|   hint: did you mean settings?
#| declared_settings.yml:7: hosts[0].master.settings: unknown parameter
#|   hint: did you mean flags?
#| declared_settings.yml:8: hosts[0].docker.settings.bridge: Docker does not start with these values of bip and bridge
#|   hint: remove or change one of them
#| declared_settings.yml:9: hosts[1].marathon: no effect, because b does not have the role marathon
#|   hint: add the role marathon, or remove `marathon`
#| declared_settings.yml:13: zookeeper.settings.tickTime: another parameter decides this setting
#|   hint: remove it here, and use zookeeper.tick_time
#| declared_settings.yml:14: zookeeper.settings.autopurge.*: not the name of a setting
#|   hint: write it as the daemon spells it, with letters, digits and _ . -
#| declared_settings.yml:17: zookeeper.settings.maxClientCnxns: expected a whole number
#|   hint: write decimal digits, without a unit
#| declared_settings.yml:18: zookeeper.settings.forceSync: ZooKeeper ignores this value
#|   hint: write yes or no
#| declared_settings.yml:19: zookeeper.settings.ssl.keyStore.password: the value is a secret, which a parameter file must not contain
#|   hint: set it on the hosts by other means, and list its name in zookeeper.allowed_settings
#| declared_settings.yml:25: mesos.master.flags.--offer_timeout: a name must not begin with -
#|   hint: write offer_timeout
#| declared_settings.yml:26: mesos.master.flags.no-root_submissions: the prefix no- is not supported
#|   hint: write `root_submissions: false`
#| declared_settings.yml:27: mesos.master.flags.roles: this setting is also in mesos.master.allowed_flags, which marks it as unmanaged
#|   hint: remove it from one of the two
#| declared_settings.yml:28: mesos.master.flags.MESOS_QUORUM: another parameter decides this setting
#|   hint: remove it here, and use the role mesos_master of the hosts
#| declared_settings.yml:29: mesos.master.flags.MESOS_REGISTRY: this variable sets a flag, which must be declared by its own name
#|   hint: write registry
#| declared_settings.yml:31: mesos.master.flags.weights: contains a newline (U+000A)
#|   hint: write one line of visible characters (`>-` in YAML folds lines into one)
#| declared_settings.yml:32: mesos.master.flags.quiet: the daemon does not read on as a switch
#|   hint: write true
#| declared_settings.yml:34: mesos.slave.flags.docker: the value is empty, or has stray blanks
#|   hint: write one line; true turns a switch on, null removes it
#| declared_settings.yml:34: mesos.slave.flags.gc_delay: YAML reads 010 as the number 10
#|   hint: put the value in quotes
#| declared_settings.yml:34: mesos.slave.flags.gc_disk_headroom: YAML reads 0.10 as the number 0.1
#|   hint: put the value in quotes
#| declared_settings.yml:34: mesos.slave.flags.hooks: expected a string, got a list
#|   hint: put the value in quotes
#| declared_settings.yml:34: mesos.slave.flags.resources: another parameter decides this setting
#|   hint: remove it here, and use mesos.slave.cpus, mesos.slave.mem and mesos.slave.ports
#| declared_settings.yml:37: marathon.flags.http_credentials: the value is a secret, which a parameter file must not contain
#|   hint: set it on the hosts by other means, and list its name in marathon.allowed_flags
#| declared_settings.yml:38: marathon.flags.http_endpoints: the value is a secret, which a parameter file must not contain
#|   hint: set it on the hosts by other means, and list its name in marathon.allowed_flags
#| declared_settings.yml:42: marathon.flags.disable_ha: Marathon does not start with these values of ha and disable_ha
#|   hint: remove or change one of them
#| declared_settings.yml:43: marathon.flags.disable_http: the runbook could no longer reach Marathon
#|   hint: give marathon.disable_http the same value
#| declared_settings.yml:48: docker.settings.live-restore: expected true or false, got a string
#|   hint: write true or false, or Docker does not start
#| declared_settings.yml:49: docker.settings.log-opts: Docker does not start unless these values are strings
#|   hint: put numbers and switches in quotes
#| declared_settings.yml:50: docker.settings.insecure-registries: chapter 7 decides whether the site's registry is in this list
#|   hint: list only other registries
