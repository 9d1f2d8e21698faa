# What steps find in a directory {tree}, read by real shells. `tree` lists its content: a file by its text, a link by
# `-> target`, a directory by its members. `programs` are doubles on the PATH, by their scripts. {me} and {us} are the user
# and group of the test.
#
# `plans` is the summary of the change, or null; `shows` a part of its diff. `fails` is a part of the error. `asks` are the
# classes of the step's facts. `state` is what its probe prints; # stands for any number.

file-absent:
  step: {File: {path: "{tree}/zk", content: "a\n", owner: "{me}", group: "{us}"}}
  tree: {}
  plans: create

file-as-desired:
  step: {File: {path: "{tree}/zk", content: "a\n", owner: "{me}", group: "{us}"}}
  tree: {zk: "a\n"}
  plans: null

file-with-another-content:
  step: {File: {path: "{tree}/zk", content: "b\n", owner: "{me}", group: "{us}"}}
  tree: {zk: "a\n"}
  plans: replace content
  shows: "-a\n+b\n"

file-secret-never-has-its-content:
  step: {File: {path: "{tree}/zk", content: "b\n", mode: "0644", secret: true, owner: "{me}", group: "{us}"}}
  tree: {zk: "a\n"}
  plans: replace content
  shows: (secret content)
  asks: [PathStatus, WrongLabel, FileDigest]

file-empty:
  step: {File: {path: "{tree}/zk", content: "b\n", owner: "{me}", group: "{us}"}}
  tree: {zk: ""}
  plans: replace content
  shows: "@@ -0,0 +1 @@"

file-is-a-link:
  step: {File: {path: "{tree}/zk", content: "b\n", owner: "{me}", group: "{us}"}}
  tree: {zk: '-> a\tb c', 'a\tb c': "b\n"}
  fails: is a symbolic link to a\tb c

file-is-a-dangling-link:
  step: {File: {path: "{tree}/zk", content: "b\n", owner: "{me}", group: "{us}"}}
  tree: {zk: "-> nowhere"}
  fails: is a symbolic link to nowhere

file-is-a-directory:
  step: {File: {path: "{tree}/zk", content: "b\n", owner: "{me}", group: "{us}"}}
  tree: {zk: {}}
  fails: is not a file but directory

file-with-a-name-to-fear:
  step: {File: {path: "{tree}/it's $HOME `id` \"\n\té", content: "a\n", owner: "{me}", group: "{us}"}}
  tree: {"it's $HOME `id` \"\n\té": "a\n"}
  plans: null

lines-bring-the-content-back:
  step: {Lines: {path: "{tree}/zk", lines: [["a", "a"]]}}
  tree: {zk: "a\n"}
  plans: null

directory-absent:
  step: {Directory: {path: "{tree}/d", owner: "{me}", group: "{us}"}}
  tree: {}
  plans: create

directory:
  step: {Directory: {path: "{tree}/d", owner: "{me}", group: "{us}"}}
  tree: {d: {}}
  plans: null

directory-behind-a-link:
  step: {Directory: {path: "{tree}/l", owner: "{me}", group: "{us}"}}
  tree: {l: "-> d", d: {}}
  plans: null

directory-is-a-file:
  step: {Directory: {path: "{tree}/d", owner: "{me}", group: "{us}"}}
  tree: {d: x}
  fails: exists and is not a directory

package-installed:
  step: {Package: {name: bash, version: 4.2.46-35.el7_9}}
  tree: {}
  programs: {rpm: "echo bash 4.2.46-35.el7_9 1"}
  plans: null

package-installed-in-two-versions:
  step: {Package: {name: kernel, version: 3.10.0-2}}
  tree: {}
  programs: {rpm: "echo kernel 3.10.0-1 1; echo kernel 3.10.0-2 2"}
  plans: null

package-not-installed:
  step: {Package: {name: bash}}
  tree: {}
  programs: {rpm: "echo 'package bash is not installed'; exit 1", yum: "echo bash.x86_64 4.2.46-35.el7_9 updates"}
  plans: install bash 4.2.46-35.el7_9, the newest

rpm-neither-installed-nor-staged:
  step: {Rpm: {package: marathon, version: 1.1.1-1, file: marathon.rpm}}
  tree: {}
  programs: {rpm: "echo 'package marathon is not installed'; exit 1"}
  plans: upload and install marathon.rpm

rpm-installed:
  step: {Rpm: {package: marathon, version: 1.1.1-1, file: marathon.rpm}}
  tree: {}
  programs: {rpm: "echo marathon 1.1.1-1 1"}
  plans: null

# as systemd 252 answers `systemctl show`, in its own order
service:
  step: {Service: {name: no-such-unit}}
  tree: {}
  programs:
    systemctl: |
      [ "$*" = "show -- no-such-unit" ] || exit 1
      echo "MainPID=1
      ActiveEnterTimestampMonotonic=12345
      LoadState=loaded
      ActiveState=active
      SubState=running
      UnitFileState=enabled
      NeedDaemonReload=no"
  plans: null

service-with-watched-files:
  step: {Service: {name: no-such-unit, restart_if_newer: ["{tree}/a b", "{tree}/absent"]}}
  tree: {"a b": x}
  programs: {systemctl: "printf '%s\\n' MainPID=1 LoadState=loaded ActiveState=active UnitFileState=enabled"}
  plans: restart
  shows: "older than {tree}/a b\n"

service-without-a-main-process:
  step: {Service: {name: no-such-unit, restart_if_newer: ["{tree}/absent"]}}
  tree: {}
  programs: {systemctl: "printf '%s\\n' MainPID=0 LoadState=loaded ActiveState=active UnitFileState=enabled"}
  plans: null

command-service-without-a-pid-file:
  step: &service {CommandService: {name: zk, start: [x], stop: [x], pid_file: "{tree}/pid", process: QuorumPeerMain}}
  tree: {}
  plans: start

command-service-with-an-empty-pid-file:
  step: *service
  tree: {pid: ""}
  plans: start

command-service-whose-pid-file-names-another-program:
  step: *service
  tree: {pid: "1"}
  plans: start

command-service-whose-pid-file-is-nonsense:
  step: *service
  tree: {pid: "self/../1\n2\n"}
  plans: start

command-that-holds:
  step: {Command: {name: c, probe_script: "echo out; printf '%s\n' 'er\\r' >&2; true", command: x}}
  tree: {}
  programs: {}
  state: "holds=0\nout\ner\\r\n"

command-that-does-not-hold:
  step: {Command: {name: c, probe_script: "cat\nexit 3", command: x}}
  tree: {}
  state: "holds=3\n"
