"""The packaged daemons of Mesos and Marathon on a `ModelHost`: package, unit, files of flags and variables, process.

host = install_mesos(ModelHost(), "mesos-master", {"quorum": "2"}, {"ZK": "zk://a:2181/mesos"})
start(host, "mesos-master")  # with the flags of its files, as the package's script does
host.write("/etc/mesos-master/quorum", "3\\n", modified=LATER)
"""

import shlex
from collections.abc import Iterable, Mapping

from runbook.hosts.facts.logs import LogLines, MatchingLines
from runbook.services.common.daemon.start_script import Shell
from tests.support.models.host import STARTED, ModelHost

LATER = STARTED + 1
"""The time of a file that changed after the daemons started."""
PIDS = {"mesos-master": 101, "mesos-slave": 102, "marathon": 103}

_JAVA = ("/usr/bin/java", "-Xmx512m", "-cp", "/usr/bin/marathon", "mesosphere.marathon.Main")
_FLAGS_OF_VARIABLES = {
    "mesos-master": {"ZK": "zk", "IP": "ip", "PORT": "port", "CLUSTER": "cluster", "LOGS": "log_dir"},
    "mesos-slave": {"MASTER": "master", "IP": "ip", "LOGS": "log_dir", "ISOLATION": "isolation"},
}


def install_mesos(
    host: ModelHost,
    unit: str,
    flags: Mapping[str, str | None] | None = None,
    variables: Mapping[str, str] | None = None,
    *,
    common: Mapping[str, str] | None = None,
    version: str = "0.28.1-2.0.20.centos701406",
) -> ModelHost:
    """Add a stopped `mesos-master` or `mesos-slave`.

    flags: the files in /etc/UNIT; None for no file. variables: in /etc/default/UNIT. common: in /etc/default/mesos.
    """
    host.install("mesos", version)
    write_unit(host, unit, f"ExecStart=/usr/bin/mesos-init-wrapper {unit.removeprefix('mesos-')}", package="mesos")
    write_flags(host, f"/etc/{unit}", flags or {})
    write_variables(host, "/etc/default/mesos", {"LOGS": "/var/log/mesos"} if common is None else common)
    return write_variables(host, f"/etc/default/{unit}", variables or {})


def install_marathon(
    host: ModelHost,
    flags: Mapping[str, str | None] | None = None,
    variables: Mapping[str, str] | None = None,
    *,
    version: str = "1.1.1-1.0.472.el7",
) -> ModelHost:
    """Add a stopped Marathon. flags: the files in /etc/marathon/conf. variables: in /etc/default/marathon."""
    host.install("marathon", version)
    lines = ("EnvironmentFile=-/etc/sysconfig/marathon", "ExecStart=/usr/bin/marathon")
    write_unit(host, "marathon", *lines, package="marathon")
    write_flags(host, "/etc/marathon/conf", flags or {})
    return write_variables(host, "/etc/default/marathon", variables or {})


def write_unit(host: ModelHost, unit: str, *lines: str, package: str = "") -> ModelHost:
    """Add a stopped service with these lines: that of a `package`, or else one in /etc, which goes before it."""
    path = f"{'/usr/lib' if package else '/etc'}/systemd/system/{unit}.service"
    if package:
        host.owners[path] = package
    return host.write(path, "\n".join(["[Service]", *lines, ""])).unit(unit, fragment=path)


def write_flags(host: ModelHost, directory: str, flags: Mapping[str, str | None]) -> ModelHost:
    """Add a directory with a file for each flag that has a value."""
    for name, value in flags.items():
        if value is not None:
            host.write(f"{directory}/{name}", f"{value}\n")
    return host.mkdir(directory)


def write_variables(host: ModelHost, path: str, variables: Mapping[str, str]) -> ModelHost:
    """Add a file that assigns these values literally."""
    return host.write(path, "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items()))


def start(
    host: ModelHost, unit: str, words: Iterable[str] | None = None, environment: Mapping[str, str] | None = None
) -> ModelHost:
    """Run a daemon under its unit, as process `PIDS[unit]`.

    words, environment: its arguments after the program, and its variables. By default, those that its files give.
    """
    variables = _variables(host, unit)
    if words is None:
        words = _marathon_words(host, variables) if unit == "marathon" else _mesos_words(host, unit, variables)
    program = _JAVA if unit == "marathon" else (f"/usr/sbin/{unit}",)
    details = {"cgroups": f"1:name=systemd:/system.slice/{unit}.service\n", "open_files": "8192"}
    host.run(PIDS[unit], *program, *words, environment=variables if environment is None else environment, **details)
    if unit == "marathon":
        host.given.setdefault(MatchingLines, LogLines(()))  # none of its libraries was replaced
    stopped = host.units.get(unit)
    files = {"fragment": stopped.fragment, "drop_ins": stopped.drop_ins} if stopped else {}
    return host.unit(unit, PIDS[unit], **files)


def _variables(host: ModelHost, unit: str) -> dict[str, str]:
    shell = Shell({path: file.text for path, file in host.files.items() if file.content is not None})
    if unit != "marathon":
        shell.source("/etc/default/mesos")
    shell.source(f"/etc/default/{unit}")
    return shell.variables


def _flag_files(host: ModelHost, directory: str) -> dict[str, str]:
    files = (file for path, file in host.files.items() if path == f"{directory}/{file.name}" and file.kind == "file")
    return {file.name: file.text.rstrip("\n") for file in files}


def _mesos_words(host: ModelHost, unit: str, variables: Mapping[str, str]) -> list[str]:
    words = [f"--{flag}={variables[name]}" for name, flag in _FLAGS_OF_VARIABLES[unit].items() if variables.get(name)]
    for name, value in _flag_files(host, f"/etc/{unit}").items():
        words.append(f"--{name[1:]}" if name.startswith("?") else f"--{name}={value}")
    return words


def _marathon_words(host: ModelHost, variables: Mapping[str, str]) -> list[str]:
    words = []
    for name, value in _flag_files(host, "/etc/marathon/conf").items():
        words += [f"--{name[1:]}"] if name.startswith("?") else [f"--{name}", value]
    for name, value in variables.items():
        if name.startswith("MARATHON_") and not name.startswith("MARATHON_APP"):
            words += [f"--{name.removeprefix('MARATHON_').lower()}", value]
    return words
