"""The packaging of Mesos: mesos-init-wrapper, and how mesos-master and mesos-slave read their flags.

The script sources /etc/default/mesos and the daemon's own file there. It puts a few of their variables on the command
line, and each file of the daemon's directory. The program reads `MESOS_NAME` itself; its command line overrides that.

Sources: Mesosphere's mesos-deb-packaging, mesos-init-wrapper; stout's `flags.hpp`, `duration.hpp` and `bytes.hpp`;
for the flags that exclude each other, `main.cpp` in `src/master` and `src/slave` of 0.28.0 and 1.11.0.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.system import HelpText
from runbook.services.common.daemon.flag_source import ConfiguredFlag, Edit, FlagSource, is_variable
from runbook.services.common.daemon.launch import Launch
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.settings import SECONDS
from runbook.site.resources import parse_attributes, parse_resources

COMMON = "/etc/default/mesos"
"""The file of variables that master and slave share."""

DEFAULT_PORTS = "ports:[31000-32000]"

LISTS = ("attributes", "resources")
"""Flags of a slave that may also be set by a directory: each file in it is one entry, `file name:content`."""

_BYTES = {unit: 1024**power for power, unit in enumerate(("B", "KB", "MB", "GB", "TB"))}


@dataclass(frozen=True, kw_only=True)
class MesosWrapper(FlagSource):
    """mesos-init-wrapper for one daemon. `variables`: the flag that it sets from each of its own variables."""

    variables: Mapping[str, str]

    prefix = "MESOS_"
    script = "mesos-init-wrapper"
    programs = ".*/sbin/mesos-(master|slave|agent)"
    no_flags = "MESOS_NATIVE_"
    exclusive = (  # `hostname_lookup` and `advertise_ip` exclude nothing
        ("ip", "ip_discovery_command"),
        ("ip6", "ip6_discovery_command"),
        ("zk", "master_contender"),
        ("zk", "master_detector"),
        ("master", "master_detector"),
        ("modules", "modules_dir"),
        ("authenticate", "authenticate_frameworks"),
    )

    def assigned(self, host: HostFacts, launch: Launch) -> Iterator[ConfiguredFlag]:
        """Yield the flags that the start script takes from variables, files and directories of entries."""
        variables = list(self.of_variables(launch))
        yield from variables
        last = {variable.name: variable.value for variable in variables}
        for variable in variables:
            if variable.value and (option := self.flag_of(variable.name, last[variable.name])):
                yield self.flag(option, variable.value, variable.origin, variable.name)
        yield from self.of_files(host)
        entries = [file for file in super().files_on(host) if file.size]
        for name in filter(self.own.__contains__, LISTS):
            directory = f"{self.directory}/{name}/"
            if parts := [f"{file.name}:{file.text.strip()}" for file in entries if file.path == directory + file.name]:
                yield self.flag(name, ";".join(parts), directory)

    def files_on(self, host: HostFacts) -> list[HostFile]:
        # The script tests each entry with `-f`, which follows links.
        return [file for file in super().files_on(host) if file.path == f"{self.directory}/{file.name}"]

    def flag_of(self, variable: str, value: str = "1") -> str | None:
        return self.variables.get(variable) if value else None

    def home(self, name: str, value: str | None) -> Edit:
        """Return the edit that writes a flag to its usual file or variable."""
        variable = next((variable for variable, flag in self.variables.items() if flag == name), "")
        if name in self.znodes:
            return Edit(name, value, self.defaults[-1], variable, None)
        if variable in ("PORT", "LOGS") or is_variable(name):  # as in the 2016 guide
            return self.as_variable(name, value, COMMON if variable == "LOGS" else self.defaults[-1], variable)
        if value in ("true", "false") and name not in self.own:
            return Edit(name, value, f"{self.directory}/?{'' if value == 'true' else 'no-'}{name}")
        return Edit(name, value, f"{self.directory}/{name}", text=value or "")

    def as_variable(self, name: str, value: str | None, path: str, like: str = "") -> Edit:
        """Return the edit that sets `name` in the file `path`: as the script's variable `like`, or else MESOS_NAME."""
        if is_variable(name):
            variable = name
        elif like in self.variables:
            variable = like
        else:
            variable = self.prefix + name.upper()
        return Edit(name, value, path, variable, value or "")

    def is_shared(self, path: str) -> bool:
        return not re.search("master|slave|agent", path)

    def switch(self, option: str) -> tuple[str, str]:
        return option.removeprefix("no-"), "false" if option.startswith("no-") else "true"

    def _find_program(self, launch: Launch) -> str:
        start = launch.next_start
        is_named = start and launch.unit_files and re.fullmatch(rf"/.*/(?:{self.query.names})", start.arguments[0])
        return start.arguments[0] if start and is_named else self.unit

    def objection(self, host: HostFacts, launch: Launch, name: str, value: str) -> str:
        """Return Mesos' error for a flag's value, from `--help`; empty if it prints none.

        Empty proves nothing: `--help` precedes the checks of ranges, and hides errors in 1.x.
        """
        if value.startswith(("file://", "/")):  # Mesos would quote the file, which may hold a secret
            return ""
        usage = host.value(HelpText(self._find_program(launch), f"--{name}={value}")) or ""
        failure = re.search(r"Failed to load flag '\w+': (.+)", usage)
        return failure[1] if failure else ""

    def switches(self, host: HostFacts, launch: Launch) -> Mapping[str, bool] | None:
        """Return for each flag in the program's `--help` whether it is boolean; None if there is no such text."""
        usage = host.value(HelpText(self._find_program(launch)))
        if usage is None:
            return None
        return {switch or name: bool(switch) for switch, name in re.findall(r"--\[no-\](\w+)|--(\w+)=VALUE", usage)}

    def same(self, name: str, value: str, other: str) -> bool:
        return same_value(name, value, other)

    def spellings(self, name: str) -> Sequence[str]:
        return spellings_of(name)


def spellings_of(name: str) -> list[str]:
    """Return a flag under its names before and since Mesos 1.0, which renamed `slave` to `agent` and accepts both."""
    return list(dict.fromkeys((name, name.replace("slave", "agent"), name.replace("agent", "slave"))))


def same_value(flag: str, value: str | None, other: str | None) -> bool:
    """Return whether Mesos treats two values of a flag as equal. An invalid value never compares equal."""
    value, other = without_digest(value or ""), without_digest(other or "")  # the steps on the host compare digests
    try:
        if flag == "resources":
            return _parse_with_default_ports(value) == _parse_with_default_ports(other)
        if flag in ("work_dir", "log_dir"):
            return value.strip().rstrip("/") == other.strip().rstrip("/")
        if flag == "attributes":
            return parse_attributes(value) == parse_attributes(other)
    except ValueError:
        return False
    return value.split() == other.split() or (flag != "cluster" and _normalize_value(value) == _normalize_value(other))


def _parse_with_default_ports(resources: str) -> Mapping[tuple[str, str], object]:
    """Parse resources, and add the ports that Mesos offers if the flag names none. Raises ValueError."""
    parsed = parse_resources(resources)
    return parsed if "ports" in resources else parsed | parse_resources(DEFAULT_PORTS)


def _normalize_value(text: str) -> object:
    """Return a duration in seconds, a size in bytes, and JSON or a number as its value."""
    amount = re.fullmatch(r"(\d+(?:\.\d+)?)([A-Za-z]+)", text.strip())
    for kind, units in enumerate((SECONDS, _BYTES)):
        if amount and amount[2] in units:
            return kind, f"{float(amount[1]) * units[amount[2]]:.9g}"
    try:
        return json.loads(text)
    except ValueError:
        return text
