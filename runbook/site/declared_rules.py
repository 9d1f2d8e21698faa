"""Rules for the `flags` and `settings` of a parameter file that hold on every host and in every version.

Sources: stout's `flags.hpp` and mesos-init-wrapper; Marathon's `--help`; ZooKeeper's `QuorumPeerConfig` and
Administrator's Guide; dockerd's reference, 'Daemon configuration file'.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, ClassVar

from runbook.secrets.words import is_path
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.errors import type_mismatch
from runbook.site.schema import SiteParameters
from runbook.site.values import as_switch
lazy from runbook.secrets.recognition import holds_secret, is_plain_secret  # most sites need none of its patterns

Refusal = tuple[str, str]
"""A message and its hint."""

_ADDRESS = "`address` of the host"
_YES_OR_NO = ("forceSync", "leaderServes", "skipACL")
"""The switches of ZooKeeper that do not understand true and false."""

_DOCKER_TYPES = (
    (bool, "true or false", "debug live-restore icc iptables ipv6 ip-forward ip-masq userland-proxy experimental init"),
    (bool, "true or false", "selinux-enabled raw-logs no-new-privileges tls tlsverify"),
    (int, "a whole number", "mtu max-concurrent-* max-download-attempts shutdown-timeout oom-score-adjust"),
    (list, "a list", "dns dns-opts dns-search exec-opts storage-opts labels hosts authorization-plugins"),
    (list, "a list", "insecure-registries registry-mirrors default-address-pools"),
    (dict, "a mapping", "log-opts default-ulimits runtimes features"),
    (str, "a string", "log-level log-driver storage-driver data-root graph bip bridge fixed-cidr userns-remap group"),
)


def why_refused(role: DaemonRole, name: str, value: Any) -> Refusal | None:
    """Return why a parameter file may not declare a setting; None if it may."""
    rules = SETTING_RULES[role]
    if refusal := rules.find_name_error(name):
        return refusal
    if rules.is_secret(name, value):
        return "the value is a secret, which a parameter file must not contain", rules.locate_secret(name)
    return None if value is None else rules.find_value_error(name, value)


def refused_pairs(role: DaemonRole, settings: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the names of each pair of settings that together keep the daemon from starting."""
    not_null = {name: value for name, value in settings.items() if value is not None}
    rules = SETTING_RULES[role]
    pairs = [*rules.exclusive, *((name, other) for name in not_null for other in rules.list_rivals(name))]
    yield from (pair for pair in pairs if not_null.keys() >= set(pair))
    if not_null.get("icc") is False and not_null.get("iptables") is False:
        yield "icc", "iptables"
    for least, most in (("minSessionTimeout", "maxSessionTimeout"), ("local_port_min", "local_port_max")):
        limits = [str(not_null.get(name)) for name in (least, most)]
        if all(map(str.isdecimal, limits)) and int(limits[0]) > int(limits[1]):
            yield least, most


def _is_among(name: str, patterns: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns.split())


@dataclass(frozen=True)
class SettingRules:
    """The rules of one daemon. A method `find_…` returns a message and its hint, or None.

    `parameters`: the one that decides each setting which the runbook writes by itself. `variable`: matches a variable
    that sets a flag; empty if the daemon has no flags. `numbers`: the settings that are whole numbers.
    """

    role: DaemonRole
    parameters: Mapping[str, str] = field(default_factory=dict)
    variable: str = ""
    numbers: str = ""
    exclusive: tuple[tuple[str, str], ...] = ()
    digits: ClassVar[int] = 18  # Java's long

    @property
    def _allowed(self) -> tuple[str, str]:
        """The section and the name of the field that lists the settings which are left to others."""
        section, _, name = DECLARED_IN[self.role][0].rpartition(".")
        return section, f"allowed_{name}"

    def normalize(self, name: str) -> str:
        """Return the oldest name of a setting that was renamed."""
        return name

    def list_rivals(self, name: str) -> list[str]:
        """Return the further names under which the daemon takes the same setting."""
        return []

    def find_name_error(self, name: str) -> Refusal | None:
        is_flag = bool(self.variable)
        if name.startswith(("-", "?")):
            return f"a name must not begin with {name[0]}", f"write {name.lstrip('-?')}"
        if is_flag and name.startswith("no-"):
            return "the prefix no- is not supported", f"write `{name.removeprefix('no-')}: false`"
        if is_flag:
            pattern, characters = r"[A-Za-z_]\w*", "letters, digits and _"
        else:
            pattern, characters = r"\w[\w.-]*", "letters, digits and _ . -"
        if not re.fullmatch(pattern, name, re.ASCII):
            return "not the name of a setting", f"write it as the daemon spells it, with {characters}"
        variable = re.fullmatch(self.variable, name)
        flag = name
        if variable:
            flag = variable[1].lower()
        for names, parameter in self.parameters.items():
            if _is_among(flag, names):
                return "another parameter decides this setting", f"remove it here, and use {parameter}"
        if variable:
            return "this variable sets a flag, which must be declared by its own name", f"write {flag}"
        return None

    def find_value_error(self, name: str, value: Any) -> Refusal | None:
        if not value or value != value.strip() or "\n" in value:
            return "the value is empty, or has stray blanks", "write one line; true turns a switch on, null removes it"
        if _is_among(name, self.numbers) and not re.fullmatch(rf"-?[0-9]{{1,{self.digits}}}", value):
            if re.fullmatch(r"-?[0-9]+", value):
                return "the number is too large", f"write one of at most {self.digits} digits"
            return "expected a whole number", "write decimal digits, without a unit"
        return self._find_misreading(name, value)

    def _find_misreading(self, name: str, value: str) -> Refusal | None:
        switch = as_switch(value)
        if isinstance(switch, bool) and value not in ("true", "false") and not name.isupper():
            return f"the daemon does not read {value} as a switch", f"write {str(switch).lower()}"
        return None

    def find_conflict(self, site: SiteParameters, name: str, value: Any) -> Refusal | None:
        section, allowed = self._allowed
        by_default = type(site.value(section)).model_fields[allowed].default
        if name in site.value(f"{section}.{allowed}") and name not in by_default:
            message = f"this setting is also in {section}.{allowed}, which marks it as unmanaged"
            return message, "remove it from one of the two"
        return None

    def is_secret(self, name: str, value: Any) -> bool:
        """Return whether a value is certainly a secret."""
        return is_plain_secret(name, value) and self.looks_secret(name, value)

    def looks_secret(self, name: str, value: Any) -> bool:
        return holds_secret(name, value)

    def locate_secret(self, name: str) -> str:
        return f"set it on the hosts by other means, and list its name in {'.'.join(self._allowed)}"


class _ZooCfgRules(SettingRules):
    digits = 9  # Java's int

    def _find_misreading(self, name: str, value: str) -> Refusal | None:
        if not value.isascii() or "\\" in value:
            return "zoo.cfg would alter this value", "use ASCII without backslashes"
        if name in _YES_OR_NO:
            return None if value in ("yes", "no") else ("ZooKeeper ignores this value", "write yes or no")
        return super()._find_misreading(name, value)


class _MesosRules(SettingRules):
    """Mesos reads a flag, but no variable, from the file that its value names. It is asked for numbers on the hosts."""

    def normalize(self, name: str) -> str:
        return name.replace("agent", "slave")  # renamed in Mesos 1.0, which accepts both

    def list_rivals(self, name: str) -> list[str]:
        return [name.replace("slave", "agent")] if "slave" in name else []

    def is_secret(self, name: str, value: Any) -> bool:
        return not str(value).startswith(("file://", "/")) and super().is_secret(name, value)

    def looks_secret(self, name: str, value: Any) -> bool:
        if isinstance(value, str) and ((name.islower() and value.startswith(("file://", "/"))) or is_path(value)):
            return False
        return super().looks_secret(name, value)

    def locate_secret(self, name: str) -> str:
        if name.islower():
            return "put it into a file on the hosts, and write file:///PATH"
        return super().locate_secret(name)


class _MarathonRules(SettingRules):
    def list_rivals(self, name: str) -> list[str]:
        return [f"disable_{name}"]

    def find_conflict(self, site: SiteParameters, name: str, value: Any) -> Refusal | None:
        if conflict := super().find_conflict(site, name, value):
            return conflict
        if name in ("https_port", "disable_http"):
            described = str(site.value(f"marathon.{name}") or "false").lower()
            if (value or "false") != described:
                return "the runbook could no longer reach Marathon", f"give marathon.{name} the same value"
        return None


class _DaemonJsonRules(SettingRules):
    def find_value_error(self, name: str, value: Any) -> Refusal | None:
        for kind, expected, names in _DOCKER_TYPES:
            if _is_among(name, names) and type(value) is not kind:
                return type_mismatch(expected, value), f"write {expected}, or Docker does not start"
        if name == "log-opts" and not all(isinstance(item, str | None) for item in value.values()):
            return "Docker does not start unless these values are strings", "put numbers and switches in quotes"
        return None

    def find_conflict(self, site: SiteParameters, name: str, value: Any) -> Refusal | None:
        if name != "insecure-registries":
            return None
        if value is None or (site.registry.security == "tls" and site.registry_address in value):
            return "chapter 7 decides whether the site's registry is in this list", "list only other registries"
        return None


_ALL_RULES = (
    _ZooCfgRules(
        "zookeeper",
        {
            "tickTime": "zookeeper.tick_time",
            "initLimit": "zookeeper.init_limit",
            "syncLimit": "zookeeper.sync_limit",
            "dataDir": "zookeeper.data_dir",
            "clientPort": "zookeeper.client_port",
            "peerType": "`observer` of the host",
            "server.* group.* weight.* dynamicConfigFile": "the role zookeeper of the hosts",
        },
        numbers="maxClientCnxns m??SessionTimeout autopurge.* electionAlg *Port clientPortListenBacklog snapCount "
        "preAllocSize globalOutstandingLimit cnxTimeout",
    ),
    _MesosRules(
        "mesos_master",
        {
            "port PORT": "mesos.master.port",
            "work_dir": "mesos.master.work_dir",
            "log_dir LOGS": "mesos.master.log_dir",
            "cluster CLUSTER": "mesos.cluster",
            "quorum": "the role mesos_master of the hosts",
            "zk ZK master_contender master_detector": "mesos.zk_path",
            "ip IP hostname ip_discovery_command": _ADDRESS,
        },
        variable=r"MESOS_(?!NATIVE_)(\w+)",
        exclusive=(("modules", "modules_dir"), ("authenticate", "authenticate_frameworks")),
    ),
    _MesosRules(
        "mesos_slave",
        {
            "port": "mesos.slave.port",
            "work_dir": "mesos.slave.work_dir",
            "log_dir LOGS": "mesos.master.log_dir",
            "containerizers": "mesos.slave.containerizers",
            "executor_registration_timeout": "mesos.slave.executor_registration_timeout",
            "resources": "mesos.slave.cpus, mesos.slave.mem and mesos.slave.ports",
            "attributes": "mesos.slave.attributes",
            "master MASTER master_detector": "mesos.zk_path",
            "ip IP hostname ip_discovery_command": _ADDRESS,
        },
        variable=r"(?:MESOS_(?!NATIVE_)|(?=ISOLATION$))(\w+)",
        exclusive=(("modules", "modules_dir"),),
    ),
    _MarathonRules(
        "marathon",
        {
            "http_port": "marathon.http_port",
            "zk": "marathon.zk_path",
            "master": "mesos.zk_path",
            "LIBPROCESS_PORT": "marathon.libprocess_port",
            "hostname LIBPROCESS_IP": _ADDRESS,
        },
        variable=r"MARATHON_(?:CMD_)?(\w+)",
        numbers="*_timeout *_interval *_delay *_duration *_ms *_port local_port_* max_* *_max_* launch_tokens",
    ),
    _DaemonJsonRules("docker", exclusive=(("bip", "bridge"), ("graph", "data-root"))),
)
SETTING_RULES = {rules.role: rules for rules in _ALL_RULES}
