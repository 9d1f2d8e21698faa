# What each step plans on a host, and in scripts/<name>.sh the script of the change.
#
# `host` describes a `ModelHost` (tests/support/models/host.py). It started at 999000, its processes at 999500, and now is 1000000.
#   files: by path, fields of `HostFile`. units: by name, arguments of `ModelHost.unit`. processes: by id, those of
#   `ModelHost.run`. packages: by name, the version. given: by the name of any other fact's class, its value, null if it is
#   missing, or `{unknown: CAUSE}`.
# `state` is what the step's probe prints, if it has one.
# `change` is the plan: its summary and diff, and actions, gate, consequence and uploads if there are any. `nothing`: there
# is no change. `fails` is a part of the error. `because` lists what keeps the step from changing anything: each entry is
# merged into `host` (null removes) or replaces `state`, and leads to a change with this summary.

# File

file-create:
  step: {File: {path: /etc/mesos/zk, content: "zk://a:2181/mesos\n"}}
  host: {}
  change:
    summary: create
    diff: |
      --- /dev/null
      +++ /etc/mesos/zk
      @@ -0,0 +1 @@
      +zk://a:2181/mesos

file-replace:
  step: {File: {path: "/etc/it's here/a b", content: "new\n", mode: "0640", owner: zookeeper, group: hadoop}}
  host: {files: {"/etc/it's here/a b": {content: "old\nolder\n"}}}
  change:
    summary: replace content
    diff: |
      --- /etc/it's here/a b
      +++ /etc/it's here/a b
      @@ -1,2 +1 @@
      -old
      -older
      +new
      -mode: 644
      +mode: 640
      -owner: root
      +owner: zookeeper
      -group: root
      +group: hadoop

file-mode-and-owner:
  step: {File: {path: /etc/mesos/zk, content: "zk://a:2181/mesos\n", mode: "0600", owner: "0", group: mesos}}
  host: {files: {/etc/mesos/zk: {content: "zk://a:2181/mesos\n"}}}
  change:
    summary: set mode, group
    diff: |
      -mode: 644
      +mode: 600
      -group: root
      +group: mesos

file-as-it-should-be:
  step: {File: {path: /etc/mesos/zk, content: "zk://a:2181/mesos\n"}}
  host: {files: {/etc/mesos/zk: {content: "zk://a:2181/mesos\n"}}}
  nothing: true
  because:
    - {files: {/etc/mesos/zk: null}, summary: create}
    - {files: {/etc/mesos/zk: {mode: 0600}}, summary: set mode}
    - {files: {/etc/mesos/zk: {owner: nobody, uid: 65534}}, summary: set owner}
    - {files: {/etc/mesos/zk: {group: nogroup, gid: 65534}}, summary: set group}
    - {files: {/etc/mesos/zk: {content: ""}}, summary: replace content}

file-secret:
  step: {File: {path: /etc/secret, content: "hunter22\n", mode: "0600", secret: true}}
  host: {files: {/etc/secret: {content: "old\n", mode: 0600}}}
  change: {summary: replace content, diff: "(secret content)\n"}

file-secret-create:
  step: {File: {path: /etc/secret, content: "hunter22\n", mode: "0600", secret: true}}
  host: {}
  change: {summary: create, diff: "(secret content)\n"}

file-too-large-to-show:
  step: {File: {path: /etc/large, content: "short\n"}}
  host:
    files: {/etc/large: {content: null, size: 300000}}
    given: {FileDigest: 0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f}
  change:
    summary: replace content
    diff: |
      -/etc/large: 300000 bytes, SHA-256 0263829989b6…
      +/etc/large: 6 bytes, SHA-256 c962fa1be311…

file-binary:
  step: {File: {path: /etc/motd, content: "hello\n"}}
  host: {files: {/etc/motd: {content: "a\0b\n"}}}
  change:
    summary: replace content
    diff: |
      -/etc/motd: 4 bytes, SHA-256 3a100994c4e3…
      +/etc/motd: 6 bytes, SHA-256 5891b5b522d5…

file-with-control-characters:
  step: {File: {path: /etc/motd, content: "\e[31mred\e[0m\fform feed\n\ttab, \x85 and no newline"}}
  host: {}
  change:
    summary: create
    diff: |
      --- /dev/null
      +++ /etc/motd
      @@ -0,0 +1,2 @@
      +\x1b[31mred\x1b[0m\x0cform feed
      +	tab, \x85 and no newline
      \ No newline at end of file

file-is-a-link:
  step: {File: {path: /etc/mesos/zk, content: x}}
  host: {files: {/etc/mesos/zk: {is_link: true, target: /somewhere/else}}}
  fails: /etc/mesos/zk is a symbolic link to /somewhere/else

file-is-a-directory:
  step: {File: {path: /etc/mesos/zk, content: x}}
  host: {files: {/etc/mesos/zk: {kind: directory}}}
  fails: /etc/mesos/zk is not a file but directory

file-garbled-answer:
  step: {File: {path: /etc/mesos/zk, content: x}}
  host: {given: {FileText: {unknown: the answer of the file system is malformed}}}
  fails: could not ask the file system

# Lines

lines-edit:
  step:
    Lines:
      path: /etc/zookeeper/conf/zoo.cfg
      lines:
        - ["#?\\s*dataDir\\s*=", "dataDir=/var/lib/zookeeper"]
        - ["server\\.1=", "server.1=a:2888:3888"]
        - ["autopurge", ""]
  host:
    files:
      /etc/zookeeper/conf/zoo.cfg:
        content: "tickTime=2000\n# dataDir=/tmp\nautopurge.purgeInterval=1\ndataDir=/opt\n"
        mode: 0600
        owner: zookeeper
        group: hadoop
  change:
    summary: edit
    diff: |
      --- /etc/zookeeper/conf/zoo.cfg
      +++ /etc/zookeeper/conf/zoo.cfg
      @@ -1,4 +1,3 @@
       tickTime=2000
      -# dataDir=/tmp
      -autopurge.purgeInterval=1
      -dataDir=/opt
      +dataDir=/var/lib/zookeeper
      +server.1=a:2888:3888

lines-as-they-should-be:
  step: {Lines: {path: /etc/hosts, lines: [["#\\s*a", "a=1"], ["b", ""]]}}
  host: {files: {/etc/hosts: {content: a=1, mode: 0600, owner: a, group: b}}}
  nothing: true
  because:
    - {files: {/etc/hosts: {content: ""}}, summary: edit}
    - {files: {/etc/hosts: {content: "# a\n"}}, summary: edit}
    - {files: {/etc/hosts: {content: "a=1\nb\n"}}, summary: edit}
    - {files: {/etc/hosts: {content: "a=1\na=1\n"}}, summary: edit}
    - {files: {/etc/hosts: null}, summary: create}

lines-create:
  step: {Lines: {path: /etc/default/mesos-master, lines: [["PORT=", "PORT=8150"]]}}
  host: {}
  change:
    summary: create
    diff: |
      --- /dev/null
      +++ /etc/default/mesos-master
      @@ -0,0 +1 @@
      +PORT=8150

lines-absent-and-none-desired:
  step: {Lines: {path: /etc/hosts, lines: [["b", ""]]}}
  host: {}
  nothing: true

lines-file-too-large:
  step: {Lines: {path: /etc/hosts, lines: [["a", "a"]]}}
  host: {files: {/etc/hosts: {content: null, size: 300000}}}
  fails: /etc/hosts is, or would be, larger than 262144 bytes

# Directory

directory-create:
  step: {Directory: {path: /var/lib/zookeeper, mode: "0750", owner: zookeeper, group: hadoop}}
  host: {}
  change:
    summary: create
    diff: "+mode: 750\n+owner: zookeeper\n+group: hadoop\n"
    actions: [mode, owner, group]

directory-owner:
  step: {Directory: {path: /var/lib/zookeeper, owner: zookeeper}}
  host: {files: {/var/lib/zookeeper: {kind: directory, mode: 0755}}}
  change: {summary: set owner, diff: "-owner: root\n+owner: zookeeper\n", actions: [owner]}

directory-as-it-should-be:
  step: {Directory: {path: /var/lib/zookeeper, mode: "1777"}}
  host: {files: {/var/lib/zookeeper: {kind: directory, mode: 01777}}}
  nothing: true
  because:
    - {files: {/var/lib/zookeeper: {mode: 0777}}, summary: set mode}
    - {files: {/var/lib/zookeeper: {owner: a, uid: 1}}, summary: set owner}
    - {files: {/var/lib/zookeeper: null}, summary: create}

directory-is-a-file:
  step: {Directory: {path: /var/lib/zookeeper}}
  host: {files: {/var/lib/zookeeper: {}}}
  fails: /var/lib/zookeeper exists and is not a directory

# Package

package-install:
  step: {Package: {name: runbook-rehearsal}}
  change:
    summary: install runbook-rehearsal
    diff: "-runbook-rehearsal: not installed\n+runbook-rehearsal: any version\n"
    actions: [runbook-rehearsal]

package-version:
  step: {Package: {name: mesos, version: 0.28.0-2.0.16.centos701406}}
  host: {packages: {mesos: 0.27.0-1}}
  change:
    summary: replace 0.27.0-1 by 0.28.0-2.0.16.centos701406
    diff: "-mesos: 0.27.0-1\n+mesos: 0.28.0-2.0.16.centos701406\n"
    actions: [mesos]

package-any-version-is-there:
  step: {Package: {name: runbook-rehearsal}}
  host: {packages: {runbook-rehearsal: 1.0-1}}
  nothing: true
  because: [{packages: null, summary: install runbook-rehearsal}]

package-that-version-is-there:
  step: {Package: {name: runbook-rehearsal, version: 1.0-1}}
  host: {packages: {runbook-rehearsal: 1.0-1}}
  nothing: true
  because: [{packages: {runbook-rehearsal: 1.1-1}, summary: replace 1.1-1 by 1.0-1}]

# Rpm (the artifact is written by the test; {sha256} is its hash)

rpm-upload-and-install:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  change:
    summary: upload and install marathon 1.rpm
    diff: "-marathon: not installed\n+marathon: 1.1.1-1.0.472.el7\n"
    actions: [install]
    uploads: ["/var/lib/runbook/artifacts/{sha256}/marathon 1.rpm"]

rpm-replace-from-what-is-staged:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  host:
    packages: {marathon: 1.0.0-1}
    files: &staged
      "/var/lib/runbook/artifacts/142d46fefba0b729ac63a8b80d5acbfda1cfbfc385a18069e52911702ce28e66/marathon 1.rpm": {content: an RPM}
  change:
    summary: install marathon 1.rpm
    diff: "-marathon: 1.0.0-1\n+marathon: 1.1.1-1.0.472.el7\n"
    actions: [replace]

rpm-is-installed:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  host: {packages: {marathon: 1.1.1-1.0.472.el7}}
  nothing: true
  because: [{packages: null, files: *staged, summary: install marathon 1.rpm}]

# Service

service-start-and-enable:
  step: {Service: {name: mesos-master}}
  host: {units: {mesos-master: {enablement: disabled}}}
  change:
    summary: enable, start
    diff: "-enabled: disabled\n+enabled: enabled\n-state: inactive (dead)\n+state: active\n"
    actions: [enable, start]

service-enabled-until-the-next-boot:
  step: {Service: {name: docker}}
  host: {units: {docker: {active: active, sub: running, enablement: enabled-runtime}}}
  change:
    summary: disable --runtime, enable
    diff: "-enabled: enabled-runtime\n+enabled: enabled\n"
    actions: [disable --runtime, enable]

service-in-a-crash-loop:
  step: {Service: {name: mesos-slave, gate: restart-slave, consequence: tasks are lost}}
  host: {units: {mesos-slave: {active: activating, sub: auto-restart}}}
  change:
    summary: start
    diff: "-state: activating (auto-restart)\n+state: active\n"
    actions: [restart]

service-stopped-in-a-crash-loop:
  step: {Service: {name: mesos-slave, running: false, enabled: false, gate: stop-slave}}
  host: {units: {mesos-slave: {active: activating, sub: auto-restart, enablement: disabled}}}
  change:
    summary: stop
    diff: "-state: activating (auto-restart)\n+state: inactive\n"
    actions: [stop]
    gate: stop-slave

service-older-than-a-file:
  step:
    Service:
      name: docker
      restart_if_newer: [/etc/docker/daemon.json, "/etc/a b"]
      gate: restart-docker
      consequence: containers end
  host:
    units: {docker: {pid: 812}}
    processes: {812: {arguments: [/usr/bin/docker, daemon]}}
    files: {/etc/docker/daemon.json: {modified: 999499}, /etc/a b: {modified: 999500.25}}
  change:
    summary: restart
    diff: "-configuration: older than /etc/a b\n+configuration: current\n"
    actions: [restart]
    gate: restart-docker
    consequence: containers end

service-whose-file-is-about-to-change:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json], gate: restart-docker}}
  pending: [/etc/docker/daemon.json]
  host:
    units: {docker: {pid: 812}}
    processes: {812: {arguments: [/usr/bin/docker, daemon]}}
  change:
    summary: restart
    diff: "-configuration: older than /etc/docker/daemon.json\n+configuration: current\n"
    actions: [restart]
    gate: restart-docker

service-without-a-main-process:
  step: {Service: {name: iptables, enabled: null, restart_if_newer: [/etc/sysconfig/iptables]}}
  host:
    units: {iptables: {active: active, sub: exited, enablement: static, active_since: 900}}
    files: {/etc/sysconfig/iptables: {modified: 999901}}
  change:
    summary: restart
    diff: "-configuration: older than /etc/sysconfig/iptables\n+configuration: current\n"
    actions: [restart]

service-that-started-by-itself-from-the-unit-of-before:
  step:
    Service:
      name: mesos-slave
      restart_if_newer: [/etc/mesos/zk, /etc/systemd/system/mesos-slave.service.d/limits.conf]
  host:
    units: {mesos-slave: {pid: 812, needs_reload: true}}
    processes: {812: {arguments: [/usr/sbin/mesos-slave]}}
    files:
      /etc/mesos/zk: {modified: 999499.9}
      /etc/systemd/system/mesos-slave.service.d/limits.conf: {modified: 999499.9}
  change:
    summary: restart
    diff: |
      -configuration: older than /etc/systemd/system/mesos-slave.service.d/limits.conf
      +configuration: current
    actions: [restart]

service-as-it-should-be:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json]}}
  host:
    units: {docker: {pid: 812}}
    processes: {812: {arguments: [/usr/bin/docker, daemon]}}
    files: {/etc/docker/daemon.json: {modified: 999499.9}}
  nothing: true
  because:
    - {units: {docker: {active: failed, sub: failed}}, summary: start}
    - {units: {docker: {enablement: disabled}}, summary: enable}
    - {files: {/etc/docker/daemon.json: {modified: 999500.1}}, summary: restart}

service-file-from-the-future:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json]}}
  host:
    units: {docker: {pid: 812}}
    processes: {812: {arguments: [/usr/bin/docker, daemon]}}
    files: {/etc/docker/daemon.json: {modified: 1003600}}
  fails: /etc/docker/daemon.json is dated 3600 s in the future

service-stop-and-disable:
  step: {Service: {name: mesos-slave, running: false, enabled: false, gate: stop-slave, consequence: tasks end}}
  host: {units: {mesos-slave: {pid: 1}}}
  change:
    summary: disable, stop
    diff: "-enabled: enabled\n+enabled: disabled\n-state: active (running)\n+state: inactive\n"
    actions: [disable, stop]
    gate: stop-slave
    consequence: tasks end

service-neither-desired-nor-there:
  step: {Service: {name: mesos-slave, running: false, enabled: false}}
  host: {}
  nothing: true

service-whose-unit-systemd-has-not-read-yet:
  step: {Service: {name: mesos-slave}}
  host: {files: {/usr/lib/systemd/system/mesos-slave.service: {}}}
  change:
    summary: enable, start
    diff: "-enabled: no\n+enabled: enabled\n-state: inactive (dead)\n+state: active\n"
    actions: [enable, start]

service-not-there:
  step: {Service: {name: mesos-slave}}
  host: {}
  fails: systemd has no service mesos-slave

service-masked:
  step: {Service: {name: mesos-slave}}
  host: {units: {mesos-slave: {load: masked, enablement: masked}}}
  fails: the unit of mesos-slave is masked

service-that-cannot-be-enabled:
  step: {Service: {name: rc-local}}
  host: {units: {rc-local: {active: active, sub: exited, enablement: static}}}
  fails: "rc-local cannot be enabled: its unit is static"

# CommandService

command-service-start:
  step: &zookeeper
    CommandService:
      name: zookeeper
      start: [/usr/hdp/zookeeper/bin/zkServer.sh, start, "a b"]
      stop: [/usr/hdp/zookeeper/bin/zkServer.sh, stop]
      pid_file: /var/run/zookeeper_server.pid
      process: QuorumPeerMain
      restart_if_newer: [/etc/zookeeper/conf/zoo.cfg]
  host: {files: {/etc/zookeeper/conf/zoo.cfg: {modified: 999999}}}
  change:
    summary: start
    diff: "-state: not running\n+state: running\n"
    actions: [start]

command-service-restart:
  step: *zookeeper
  host:
    processes: {4711: {arguments: [java, QuorumPeerMain]}}
    files:
      /var/run/zookeeper_server.pid: {content: "4711"}
      /etc/zookeeper/conf/zoo.cfg: {modified: 999999}
  change:
    summary: restart
    diff: "-configuration: older than /etc/zookeeper/conf/zoo.cfg\n+configuration: current\n"
    actions: [stop, start]

command-service-as-it-should-be:
  step: *zookeeper
  host:
    processes: {4711: {arguments: [java, QuorumPeerMain]}}
    files:
      /var/run/zookeeper_server.pid: {content: "4711"}
      /etc/zookeeper/conf/zoo.cfg: {modified: 999400}
  nothing: true
  because:
    - {processes: {4711: null}, summary: start}
    - {files: {/etc/zookeeper/conf/zoo.cfg: {modified: 999501}}, summary: restart}
    - {processes: {4711: {started: 100}}, summary: restart}

command-service-stop:
  step:
    CommandService:
      name: zookeeper
      start: [zkServer.sh, start]
      stop: [zkServer.sh, stop]
      pid_file: /var/run/zookeeper_server.pid
      process: QuorumPeerMain
      running: false
  host:
    processes: {4711: {arguments: [java, QuorumPeerMain]}}
    files:
      /var/run/zookeeper_server.pid: {content: "4711"}
  change:
    summary: stop
    diff: "-state: running, pid 4711\n+state: stopped\n"
    actions: [stop]

# Command

command-run:
  step:
    Command:
      name: rsyslog accepts its configuration
      probe_script: rsyslogd -N1
      command: "rm -f /etc/rsyslog.d/bad.conf\n"
      gate: change-syslog
      consequence: lines are lost
  state: "holds=1\nrsyslogd: error\nin line 3\n"
  change:
    summary: run
    diff: "-rsyslogd: error\n-in line 3\n+rsyslog accepts its configuration\n"
    gate: change-syslog
    consequence: lines are lost

command-holds:
  step: {Command: {name: rsyslog accepts its configuration, probe_script: rsyslogd -N1, command: "false"}}
  state: "holds=0\nall well\n"
  nothing: true
  because: [{state: "holds=1\nall well\n", summary: run}]
