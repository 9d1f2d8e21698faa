# What probes print of a directory {tree}, run by real shells. `tree` lists its content: a file by its text, a link by
# `-> target`, a directory by its members. `programs` are doubles on the PATH, by their scripts. {me} and {us} are the user
# and group of the test, {uid} and {gid} their numbers. In `state`, # stands for any number.

file-absent:
  step: {File: {path: "{tree}/zk", content: "a\n"}}
  tree: {}
  state: "kind=absent\n"

file-as-desired-has-no-content:
  step: {File: {path: "{tree}/zk", content: "a\n"}}
  tree: {zk: "a\n"}
  state: &a |
    kind=file
    mode=644
    owner={me}
    group={us}
    uid={uid}
    gid={gid}
    size=2
    sha256=87428fc522803d31065e7bce3cf03fe475096631e5e07bbd7a0fde60c4cf25c7

file-with-another-content:
  step: {File: {path: "{tree}/zk", content: "b\n"}}
  tree: {zk: "a\n"}
  state: |
    kind=file
    mode=644
    owner={me}
    group={us}
    uid={uid}
    gid={gid}
    size=2
    sha256=87428fc522803d31065e7bce3cf03fe475096631e5e07bbd7a0fde60c4cf25c7
    content=YQo=

file-secret-never-has-its-content:
  step: {File: {path: "{tree}/zk", content: "b\n", secret: true}}
  tree: {zk: "a\n"}
  state: *a

file-empty:
  step: {File: {path: "{tree}/zk", content: "b\n"}}
  tree: {zk: ""}
  state: |
    kind=file
    mode=644
    owner={me}
    group={us}
    uid={uid}
    gid={gid}
    size=0
    sha256=e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
    content=

file-is-a-link:
  step: {File: {path: "{tree}/zk", content: "b\n"}}
  tree: {zk: '-> a\tb c', 'a\tb c': "b\n"}
  state: "kind=link\ntarget=a\\tb c\n"

file-is-a-dangling-link:
  step: {File: {path: "{tree}/zk", content: "b\n"}}
  tree: {zk: "-> nowhere"}
  state: "kind=link\ntarget=nowhere\n"

file-is-a-directory:
  step: {File: {path: "{tree}/zk", content: "b\n"}}
  tree: {zk: {}}
  state: "kind=directory\n"

file-with-a-name-to-fear:
  step: {File: {path: "{tree}/it's $HOME `id` \"\n\té", content: "a\n"}}
  tree: {"it's $HOME `id` \"\n\té": "a\n"}
  state: *a

lines-bring-the-content-back:
  step: {Lines: {path: "{tree}/zk", lines: [["a", "a"]]}}
  tree: {zk: "a\n"}
  state: |
    kind=file
    mode=644
    owner={me}
    group={us}
    uid={uid}
    gid={gid}
    size=2
    sha256=87428fc522803d31065e7bce3cf03fe475096631e5e07bbd7a0fde60c4cf25c7
    content=YQo=

directory-absent:
  step: {Directory: {path: "{tree}/d"}}
  tree: {}
  state: "kind=absent\n"

directory:
  step: {Directory: {path: "{tree}/d"}}
  tree: {d: {}}
  state: &d "kind=directory\nmode=755\nowner={me}\ngroup={us}\nuid={uid}\ngid={gid}\n"

directory-behind-a-link:
  step: {Directory: {path: "{tree}/l"}}
  tree: {l: "-> d", d: {}}
  state: *d

directory-is-a-file:
  step: {Directory: {path: "{tree}/d"}}
  tree: {d: x}
  state: "kind=other\n"

package-installed:
  step: {Package: {name: bash}}
  tree: {}
  programs: {rpm: "printf '4.2.46-35.el7_9\\n'"}
  state: "installed=4.2.46-35.el7_9\n"

package-installed-in-two-versions:
  step: {Package: {name: kernel}}
  tree: {}
  programs: {rpm: "printf '3.10.0-1\\n3.10.0-2\\n'"}
  state: "installed=3.10.0-2\n"

package-not-installed:
  step: {Package: {name: bash}}
  tree: {}
  programs: {rpm: "echo 'package bash is not installed'; exit 1", yum: "echo bash.x86_64 4.2.46-35.el7_9 updates"}
  state: "installed=\noffered=bash.x86_64 4.2.46-35.el7_9 updates \n"

rpm-neither-installed-nor-staged:
  step: {Rpm: {package: marathon, version: 1.1.1-1, file: marathon.rpm}}
  tree: {}
  programs: {rpm: "echo 'package marathon is not installed'; exit 1"}
  state: "installed=\nstaged=no\n"

rpm-installed:
  step: {Rpm: {package: marathon, version: 1.1.1-1, file: marathon.rpm}}
  tree: {}
  programs: {rpm: "echo 1.1.1-1"}
  state: "installed=1.1.1-1\n"

# as systemd 252 answers `systemctl show`, in its own order
service:
  step: {Service: {name: no-such-unit}}
  tree: {}
  programs:
    systemctl: |
      [ "$*" = "show -p Id,LoadState,ActiveState,SubState,UnitFileState,MainPID,ActiveEnterTimestampMonotonic,NeedDaemonReload no-such-unit" ] || exit 1
      echo "MainPID=1
      ActiveEnterTimestampMonotonic=12345
      LoadState=loaded
      ActiveState=active
      SubState=running
      UnitFileState=enabled
      NeedDaemonReload=no"
  state: |
    MainPID=1
    ActiveEnterTimestampMonotonic=12345
    LoadState=loaded
    ActiveState=active
    SubState=running
    UnitFileState=enabled
    NeedDaemonReload=no

service-with-watched-files:
  step: {Service: {name: no-such-unit, restart_if_newer: ["{tree}/a b", "{tree}/absent"]}}
  tree: {"a b": x}
  programs: {systemctl: "echo MainPID=1"}
  state: "MainPID=1\nticks=#\nhertz=100\nnow=#\nuptime=#\nwatched_at=#\nwatched=# {tree}/a b\n"

service-without-a-main-process:
  step: {Service: {name: no-such-unit, restart_if_newer: ["{tree}/absent"]}}
  tree: {}
  programs: {systemctl: "echo MainPID=0"}
  state: "MainPID=0\nnow=#\nuptime=#\nwatched_at=#\n"

command-service-without-a-pid-file:
  step: &service {CommandService: {name: zk, start: [x], stop: [x], pid_file: "{tree}/pid", process: QuorumPeerMain}}
  tree: {}
  state: "pid=\n"

command-service-with-an-empty-pid-file:
  step: *service
  tree: {pid: ""}
  state: "pid=\n"

command-service-whose-pid-file-names-another-program:
  step: *service
  tree: {pid: "1"}
  state: "pid=\n"

command-service-whose-pid-file-is-nonsense:
  step: *service
  tree: {pid: "self/../1\n2\n"}
  state: "pid=\n"

command-that-holds:
  step: {Command: {name: c, probe_script: "echo out; printf '%s\n' 'er\\r' >&2; true", command: x}}
  tree: {}
  programs: {}
  state: "holds=0\nout\ner\\r\n"

command-that-does-not-hold:
  step: {Command: {name: c, probe_script: "cat\nexit 3", command: x}}
  tree: {}
  state: "holds=3\n"
