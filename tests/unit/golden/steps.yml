# What each step plans from a state, and in scripts/<name>.sh the script of the change.
#
# `change` is the plan: its summary and diff, and actions, gate, consequence and uploads if there are any. `nothing`: there
# is no change. `fails` is a part of the error. `because` lists the facts that keep the step from changing anything: each of
# them, in place of the same fact in `state`, leads to a change with this summary.

# File

file-create:
  step: {File: {path: /etc/mesos/zk, content: "zk://a:2181/mesos\n"}}
  state: "kind=absent\n"
  change:
    summary: create
    diff: |
      --- /dev/null
      +++ /etc/mesos/zk
      @@ -0,0 +1 @@
      +zk://a:2181/mesos

file-replace:
  step: {File: {path: "/etc/it's here/a b", content: "new\n", mode: "0640", owner: zookeeper, group: hadoop}}
  state: |
    kind=file
    mode=644
    owner=root
    group=root
    uid=0
    gid=0
    size=10
    sha256=4cf3dbe940d75d80768c0008da361741a3b522224504c3f652e254ecdfb30ee1
    content=b2xkCm9sZGVyCg==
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
  state: |
    kind=file
    mode=644
    owner=root
    group=root
    uid=0
    gid=0
    size=18
    sha256=c8c043ba34281c0b99017fdd73eeeb624ce2439b6e23bc995df68e675c904f40
  change:
    summary: set mode, group
    diff: |
      -mode: 644
      +mode: 600
      -group: root
      +group: mesos

file-as-it-should-be:
  step: {File: {path: /etc/mesos/zk, content: "zk://a:2181/mesos\n"}}
  state: |
    kind=file
    mode=644
    owner=root
    group=root
    uid=0
    gid=0
    size=18
    sha256=c8c043ba34281c0b99017fdd73eeeb624ce2439b6e23bc995df68e675c904f40
  nothing: true
  because:
    - {kind: absent, summary: create}
    - {mode: "600", summary: set mode}
    - {owner: nobody, uid: "65534", summary: set owner}
    - {group: nogroup, gid: "65534", summary: set group}
    - {sha256: "00", content: "", summary: replace content}

file-secret:
  step: {File: {path: /etc/secret, content: "hunter22\n", mode: "0600", secret: true}}
  state: |
    kind=file
    mode=600
    owner=root
    group=root
    uid=0
    gid=0
    size=4
    sha256=0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f
  change: {summary: replace content, diff: "(secret content)\n"}

file-secret-create:
  step: {File: {path: /etc/secret, content: "hunter22\n", mode: "0600", secret: true}}
  state: "kind=absent\n"
  change: {summary: create, diff: "(secret content)\n"}

file-too-large-to-show:
  step: {File: {path: /etc/large, content: "short\n"}}
  state: |
    kind=file
    mode=644
    owner=root
    group=root
    uid=0
    gid=0
    size=300000
    sha256=0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f
  change:
    summary: replace content
    diff: |
      -/etc/large: 300000 bytes, SHA-256 0263829989b6…
      +/etc/large: 6 bytes, SHA-256 c962fa1be311…

file-binary:
  step: {File: {path: /etc/motd, content: "hello\n"}}
  state: |
    kind=file
    mode=644
    owner=root
    group=root
    uid=0
    gid=0
    size=4
    sha256=0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f
    content=YQBiCg==
  change:
    summary: replace content
    diff: |
      -/etc/motd: 4 bytes, SHA-256 3a100994c4e3…
      +/etc/motd: 6 bytes, SHA-256 5891b5b522d5…

file-with-control-characters:
  step: {File: {path: /etc/motd, content: "\e[31mred\e[0m\fform feed\n\ttab, \x85 and no newline"}}
  state: "kind=absent\n"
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
  state: "kind=link\ntarget=/somewhere/else\n"
  fails: /etc/mesos/zk is a symbolic link to /somewhere/else

file-is-a-directory:
  step: {File: {path: /etc/mesos/zk, content: x}}
  state: "kind=directory\n"
  fails: /etc/mesos/zk is not a file but directory

file-garbled-probe:
  step: {File: {path: /etc/mesos/zk, content: x}}
  state: "kind=file\n"
  fails: the probe did not print

# Lines

lines-edit:
  step:
    Lines:
      path: /etc/zookeeper/conf/zoo.cfg
      lines:
        - ["#?\\s*dataDir\\s*=", "dataDir=/var/lib/zookeeper"]
        - ["server\\.1=", "server.1=a:2888:3888"]
        - ["autopurge", ""]
  state: |
    kind=file
    mode=600
    owner=zookeeper
    group=hadoop
    uid=1
    gid=1
    size=50
    sha256=0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f
    content=dGlja1RpbWU9MjAwMAojIGRhdGFEaXI9L3RtcAphdXRvcHVyZ2UucHVyZ2VJbnRlcnZhbD0xCmRhdGFEaXI9L29wdAo=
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
  state: |
    kind=file
    mode=600
    owner=a
    group=b
    uid=1
    gid=1
    size=3
    sha256=0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f
    content=YT0x
  nothing: true
  because:
    - {content: "", summary: edit}           # nothing in it
    - {content: IyBhCg==, summary: edit}     # "# a"
    - {content: YT0xCmIK, summary: edit}     # "a=1", "b"
    - {content: YT0xCmE9MQo=, summary: edit} # "a=1" twice
    - {kind: absent, summary: create}

lines-create:
  step: {Lines: {path: /etc/default/mesos-master, lines: [["PORT=", "PORT=8150"]]}}
  state: "kind=absent\n"
  change:
    summary: create
    diff: |
      --- /dev/null
      +++ /etc/default/mesos-master
      @@ -0,0 +1 @@
      +PORT=8150

lines-absent-and-none-desired:
  step: {Lines: {path: /etc/hosts, lines: [["b", ""]]}}
  state: "kind=absent\n"
  nothing: true

lines-file-too-large:
  step: {Lines: {path: /etc/hosts, lines: [["a", "a"]]}}
  state: "kind=file\nsize=300000\nsha256=00\n"
  fails: /etc/hosts is, or would be, larger than 262144 bytes

# Directory

directory-create:
  step: {Directory: {path: /var/lib/zookeeper, mode: "0750", owner: zookeeper, group: hadoop}}
  state: "kind=absent\n"
  change:
    summary: create
    diff: "+mode: 750\n+owner: zookeeper\n+group: hadoop\n"
    actions: [mode, owner, group]

directory-owner:
  step: {Directory: {path: /var/lib/zookeeper, owner: zookeeper}}
  state: "kind=directory\nmode=755\nowner=root\ngroup=root\nuid=0\ngid=0\n"
  change: {summary: set owner, diff: "-owner: root\n+owner: zookeeper\n", actions: [owner]}

directory-as-it-should-be:
  step: {Directory: {path: /var/lib/zookeeper, mode: "1777"}}
  state: "kind=directory\nmode=1777\nowner=root\ngroup=root\nuid=0\ngid=0\n"
  nothing: true
  because:
    - {mode: "777", summary: set mode}
    - {owner: a, uid: "1", summary: set owner}
    - {kind: absent, summary: create}

directory-is-a-file:
  step: {Directory: {path: /var/lib/zookeeper}}
  state: "kind=other\n"
  fails: /var/lib/zookeeper exists and is not a directory

# Package

package-install:
  step: {Package: {name: runbook-rehearsal}}
  state: "installed=\n"
  change:
    summary: install runbook-rehearsal
    diff: "-runbook-rehearsal: not installed\n+runbook-rehearsal: any version\n"
    actions: [runbook-rehearsal]

package-version:
  step: {Package: {name: mesos, version: 0.28.0-2.0.16.centos701406}}
  state: "installed=0.27.0-1\n"
  change:
    summary: replace 0.27.0-1 by 0.28.0-2.0.16.centos701406
    diff: "-mesos: 0.27.0-1\n+mesos: 0.28.0-2.0.16.centos701406\n"
    actions: [mesos]

package-any-version-is-there:
  step: {Package: {name: runbook-rehearsal}}
  state: "installed=1.0-1\n"
  nothing: true
  because: [{installed: "", summary: install runbook-rehearsal}]

package-that-version-is-there:
  step: {Package: {name: runbook-rehearsal, version: 1.0-1}}
  state: "installed=1.0-1\n"
  nothing: true
  because: [{installed: 1.1-1, summary: replace 1.1-1 by 1.0-1}]

# Rpm (the artifact is written by the test; {sha256} is its hash)

rpm-upload-and-install:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  state: "installed=\nstaged=no\n"
  change:
    summary: upload and install marathon 1.rpm
    diff: "-marathon: not installed\n+marathon: 1.1.1-1.0.472.el7\n"
    actions: [install]
    uploads: ["/var/lib/runbook/artifacts/{sha256}/marathon 1.rpm"]

rpm-replace-from-what-is-staged:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  state: "installed=1.0.0-1\nstaged=yes\n"
  change:
    summary: install marathon 1.rpm
    diff: "-marathon: 1.0.0-1\n+marathon: 1.1.1-1.0.472.el7\n"
    actions: [replace]

rpm-is-installed:
  step: {Rpm: {package: marathon, version: 1.1.1-1.0.472.el7, file: "marathon 1.rpm"}}
  state: "installed=1.1.1-1.0.472.el7\n"
  nothing: true
  because: [{installed: "", staged: "yes", summary: install marathon 1.rpm}]

# Service

service-start-and-enable:
  step: {Service: {name: mesos-master}}
  state: |
    LoadState=loaded
    ActiveState=inactive
    SubState=dead
    UnitFileState=disabled
    MainPID=0
    ActiveEnterTimestampMonotonic=0
  change:
    summary: enable, start
    diff: "-enabled: disabled\n+enabled: enabled\n-state: inactive (dead)\n+state: active\n"
    actions: [enable, start]

service-enabled-until-the-next-boot:
  step: {Service: {name: docker}}
  state: "LoadState=loaded\nActiveState=active\nSubState=running\nUnitFileState=enabled-runtime\nMainPID=0\nActiveEnterTimestampMonotonic=1\n"
  change:
    summary: disable --runtime, enable
    diff: "-enabled: enabled-runtime\n+enabled: enabled\n"
    actions: [disable --runtime, enable]

service-in-a-crash-loop:
  step: {Service: {name: mesos-slave, gate: restart-slave, consequence: tasks are lost}}
  state: "LoadState=loaded\nActiveState=activating\nSubState=auto-restart\nUnitFileState=enabled\nMainPID=0\n"
  change:
    summary: start
    diff: "-state: activating (auto-restart)\n+state: active\n"
    actions: [restart]

service-stopped-in-a-crash-loop:
  step: {Service: {name: mesos-slave, running: false, enabled: false, gate: stop-slave}}
  state: "LoadState=loaded\nActiveState=activating\nSubState=auto-restart\nUnitFileState=disabled\nMainPID=0\n"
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
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    MainPID=812
    ActiveEnterTimestampMonotonic=900000000
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700000899.0000000000 /etc/docker/daemon.json
    watched=1700000900.2500000000 /etc/a b
  change:
    summary: restart
    diff: "-configuration: older than /etc/a b\n+configuration: current\n"
    actions: [restart]
    gate: restart-docker
    consequence: containers end

service-whose-file-is-about-to-change:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json], gate: restart-docker}}
  pending: [/etc/docker/daemon.json]
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    MainPID=812
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
  change:
    summary: restart
    diff: "-configuration: older than /etc/docker/daemon.json\n+configuration: current\n"
    actions: [restart]
    gate: restart-docker

service-without-a-main-process:
  step: {Service: {name: iptables, enabled: null, restart_if_newer: [/etc/sysconfig/iptables]}}
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=exited
    UnitFileState=static
    MainPID=0
    ActiveEnterTimestampMonotonic=900000000
    now=1700001000.5
    uptime=1000.50
    watched=1700000901.0000000000 /etc/sysconfig/iptables
  change:
    summary: restart
    diff: "-configuration: older than /etc/sysconfig/iptables\n+configuration: current\n"
    actions: [restart]

service-that-started-by-itself-from-the-unit-of-before:
  step:
    Service:
      name: mesos-slave
      restart_if_newer: [/etc/mesos/zk, /etc/systemd/system/mesos-slave.service.d/limits.conf]
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    MainPID=812
    ActiveEnterTimestampMonotonic=900000000
    NeedDaemonReload=yes
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700000899.9 /etc/mesos/zk
    watched=1700000899.9 /etc/systemd/system/mesos-slave.service.d/limits.conf
  change:
    summary: restart
    diff: |
      -configuration: older than /etc/systemd/system/mesos-slave.service.d/limits.conf
      +configuration: current
    actions: [restart]

service-as-it-should-be:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json]}}
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    MainPID=812
    ActiveEnterTimestampMonotonic=900000000
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700000899.9 /etc/docker/daemon.json
  nothing: true
  because:
    - {ActiveState: failed, SubState: failed, summary: start}
    - {UnitFileState: disabled, summary: enable}
    - {watched: 1700000900.1 /etc/docker/daemon.json, summary: restart}

service-file-from-the-future:
  step: {Service: {name: docker, restart_if_newer: [/etc/docker/daemon.json]}}
  state: |
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    MainPID=812
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700004600.5 /etc/docker/daemon.json
  fails: /etc/docker/daemon.json is dated 3600 s in the future

service-stop-and-disable:
  step: {Service: {name: mesos-slave, running: false, enabled: false, gate: stop-slave, consequence: tasks end}}
  state: "LoadState=loaded\nActiveState=active\nSubState=running\nUnitFileState=enabled\nMainPID=1\n"
  change:
    summary: disable, stop
    diff: "-enabled: enabled\n+enabled: disabled\n-state: active (running)\n+state: inactive\n"
    actions: [disable, stop]
    gate: stop-slave
    consequence: tasks end

service-neither-desired-nor-there:
  step: {Service: {name: mesos-slave, running: false, enabled: false}}
  state: "LoadState=not-found\nActiveState=inactive\nSubState=dead\nMainPID=0\n"
  nothing: true

service-whose-unit-systemd-has-not-read-yet:
  step: {Service: {name: mesos-slave}}
  state: "LoadState=not-found\nActiveState=inactive\nSubState=dead\nMainPID=0\nfile=yes\n"
  change:
    summary: enable, start
    diff: "-enabled: no\n+enabled: enabled\n-state: inactive (dead)\n+state: active\n"
    actions: [enable, start]

service-not-there:
  step: {Service: {name: mesos-slave}}
  state: "LoadState=not-found\nActiveState=inactive\nSubState=dead\nMainPID=0\n"
  fails: systemd has no service mesos-slave

service-masked:
  step: {Service: {name: mesos-slave}}
  state: "LoadState=masked\nActiveState=inactive\nSubState=dead\nUnitFileState=masked\nMainPID=0\n"
  fails: the unit of mesos-slave is masked

service-that-cannot-be-enabled:
  step: {Service: {name: rc-local}}
  state: "LoadState=loaded\nActiveState=active\nSubState=exited\nUnitFileState=static\nMainPID=0\n"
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
  state: "pid=\nnow=1700001000.5\nuptime=1000.50\nwatched=1700000999.0 /etc/zookeeper/conf/zoo.cfg\n"
  change:
    summary: start
    diff: "-state: not running\n+state: running\n"
    actions: [start]

command-service-restart:
  step: *zookeeper
  state: |
    pid=4711
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700000999.0 /etc/zookeeper/conf/zoo.cfg
  change:
    summary: restart
    diff: "-configuration: older than /etc/zookeeper/conf/zoo.cfg\n+configuration: current\n"
    actions: [stop, start]

command-service-as-it-should-be:
  step: *zookeeper
  state: |
    pid=4711
    ticks=90000
    hertz=100
    now=1700001000.5
    uptime=1000.50
    watched=1700000800.0 /etc/zookeeper/conf/zoo.cfg
  nothing: true
  because:
    - {pid: "", summary: start}
    - {watched: 1700000901.0 /etc/zookeeper/conf/zoo.cfg, summary: restart}
    - {ticks: "100", watched: 1700000800.0 /etc/zookeeper/conf/zoo.cfg, summary: restart}

command-service-stop:
  step:
    CommandService:
      name: zookeeper
      start: [zkServer.sh, start]
      stop: [zkServer.sh, stop]
      pid_file: /var/run/zookeeper_server.pid
      process: QuorumPeerMain
      running: false
  state: "pid=4711\nticks=90000\nhertz=100\n"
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
  because: [{holds: "1", summary: run}]
