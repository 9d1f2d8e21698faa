"""Rules for the `flags` and `settings` of a parameter file that hold on every host and in every version.

Sources: stout's `flags.hpp` and mesos-init-wrapper; Marathon's `--help`; ZooKeeper's `QuorumPeerConfig` and
Administrator's Guide; dockerd's reference, 'Daemon configuration file'.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

from runbook.secrets.words import is_path
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.errors import type_mismatch
from runbook.site.values import as_switch

Refusal = tuple[str, str]
"""A message and its hint."""

_MESOS = ("mesos_master", "mesos_slave")
_ADDRESS = "`address` of the host"
_PARAMETERS: Mapping[DaemonRole, Mapping[str, str]] = {
    "zookeeper": {
        "tickTime": "zookeeper.tick_time",
        "initLimit": "zookeeper.init_limit",
        "syncLimit": "zookeeper.sync_limit",
        "dataDir": "zookeeper.data_dir",
        "clientPort": "zookeeper.client_port",
        "peerType": "`observer` of the host",
        "server.* group.* weight.* dynamicConfigFile": "the role zookeeper of the hosts",
    },
    "mesos_master": {
        "port PORT": "mesos.master.port",
        "work_dir": "mesos.master.work_dir",
        "log_dir LOGS": "mesos.master.log_dir",
        "cluster CLUSTER": "mesos.cluster",
        "quorum": "the role mesos_master of the hosts",
        "zk ZK master_contender master_detector": "mesos.zk_path",
        "ip IP hostname ip_discovery_command": _ADDRESS,
    },
    "mesos_slave": {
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
    "marathon": {
        "http_port": "marathon.http_port",
        "zk": "marathon.zk_path",
        "master": "mesos.zk_path",
        "LIBPROCESS_PORT": "marathon.libprocess_port",
        "hostname LIBPROCESS_IP": _ADDRESS,
    },
    "docker": {},
}
"""The parameter that decides each setting which the runbook writes by itself."""

_FLAG_AS_VARIABLE = {
    "mesos_master": r"MESOS_(?!NATIVE_)(\w+)",
    "mesos_slave": r"(?:MESOS_(?!NATIVE_)|(?=ISOLATION$))(\w+)",
    "marathon": r"MARATHON_(?:CMD_)?(\w+)",
}

_NUMBERS = {
    "zookeeper": "maxClientCnxns m??SessionTimeout autopurge.* electionAlg *Port clientPortListenBacklog snapCount "
    "preAllocSize globalOutstandingLimit cnxTimeout",
    "marathon": "*_timeout *_interval *_delay *_duration *_ms *_port local_port_* max_* *_max_* launch_tokens",
}
"""The settings that are whole numbers. Mesos is asked on the hosts."""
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

_EXCLUSIVE: Mapping[DaemonRole, tuple[tuple[str, str], ...]] = {
    "mesos_master": (("modules", "modules_dir"), ("authenticate", "authenticate_frameworks")),
    "mesos_slave": (("modules", "modules_dir"),),
    "docker": (("bip", "bridge"), ("graph", "data-root")),
}


def why_refused(role: DaemonRole, name: str, value: Any) -> Refusal | None:
    """Return why a parameter file may not declare a setting; None if it may."""
    if refusal := _find_name_error(role, name):
        return refusal
    if _is_secret(role, name, value):
        return "the value is a secret, which a parameter file must not contain", where_secrets_belong(role, name)
    if value is None:
        return None
    return _find_docker_type_error(name, value) if role == "docker" else _find_text_error(role, name, value)


def refused_pairs(role: DaemonRole, settings: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the names of each pair of settings that together keep the daemon from starting."""
    not_null = {name: value for name, value in settings.items() if value is not None}
    pairs = list(_EXCLUSIVE.get(role, ()))
    if role == "marathon":
        pairs += [(name, f"disable_{name}") for name in not_null]
    if role in _MESOS:  # two names of one flag
        pairs += [(name, name.replace("slave", "agent")) for name in not_null if "slave" in name]
    yield from (pair for pair in pairs if not_null.keys() >= set(pair))
    if not_null.get("icc") is False and not_null.get("iptables") is False:
        yield "icc", "iptables"
    for least, most in (("minSessionTimeout", "maxSessionTimeout"), ("local_port_min", "local_port_max")):
        limits = [str(not_null.get(name)) for name in (least, most)]
        if all(map(str.isdecimal, limits)) and int(limits[0]) > int(limits[1]):
            yield least, most


def _is_among(name: str, patterns: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns.split())


def _find_name_error(role: DaemonRole, name: str) -> Refusal | None:
    """Return message and hint if a setting's name is malformed, or another parameter decides it; else None."""
    is_flag = role in _FLAG_AS_VARIABLE
    if name.startswith(("-", "?")):
        return f"a name must not begin with {name[0]}", f"write {name.lstrip('-?')}"
    if is_flag and name.startswith("no-"):
        return "the prefix no- is not supported", f"write `{name.removeprefix('no-')}: false`"
    if not re.fullmatch(r"[A-Za-z_]\w*" if is_flag else r"\w[\w.-]*", name, re.ASCII):
        characters = "letters, digits and _" if is_flag else "letters, digits and _ . -"
        return "not the name of a setting", f"write it as the daemon spells it, with {characters}"
    variable = re.fullmatch(_FLAG_AS_VARIABLE[role], name) if is_flag else None
    flag = variable[1].lower() if variable else name
    for names, parameter in _PARAMETERS[role].items():
        if _is_among(flag, names):
            return "another parameter decides this setting", f"remove it here, and use {parameter}"
    if variable:
        return "this variable sets a flag, which must be declared by its own name", f"write {flag}"
    return None


def where_secrets_belong(role: DaemonRole, name: str) -> str:
    """Return the hint for a setting whose value is a secret."""
    if role in _MESOS and name.islower():  # a variable is not read from a file
        return "put it into a file on the hosts, and write file:///PATH"
    section, _, field = DECLARED_IN[role][0].rpartition(".")
    return f"set it on the hosts by other means, and list its name in {section}.allowed_{field}"


def _is_secret(role: DaemonRole, name: str, value: Any) -> bool:
    """Return whether a setting's value is certainly a secret. A path or `file://` value of Mesos is none."""
    from runbook.secrets.recognition import is_plain_secret  # compiles patterns that most sites do not need

    if role in _MESOS and str(value).startswith(("file://", "/")):
        return False
    return is_plain_secret(name, value) and looks_secret(role, name, value)


def looks_secret(role: DaemonRole, name: str, value: Any) -> bool:
    """Return whether the value of a setting has a secret, or resembles one."""
    from runbook.secrets.recognition import holds_secret  # compiles patterns that most sites do not need

    if role in _MESOS and isinstance(value, str):
        is_read_from_file = name.islower() and value.startswith(("file://", "/"))
        if is_read_from_file or is_path(value):
            return False
    return holds_secret(name, value)


def _find_text_error(role: DaemonRole, name: str, value: str) -> Refusal | None:
    """Return message and hint if the daemon would reject or misread this text value; else None."""
    if not value or value != value.strip() or "\n" in value:
        return "the value is empty, or has stray blanks", "write one line; true turns a switch on, null removes it"
    digits = 9 if role == "zookeeper" else 18  # Java's int and long
    if _is_among(name, _NUMBERS.get(role, "")) and not re.fullmatch(rf"-?[0-9]{{1,{digits}}}", value):
        if re.fullmatch(r"-?[0-9]+", value):
            return "the number is too large", f"write one of at most {digits} digits"
        return "expected a whole number", "write decimal digits, without a unit"
    if role == "zookeeper":
        if not value.isascii() or "\\" in value:
            return "zoo.cfg would alter this value", "use ASCII without backslashes"
        if name in _YES_OR_NO:
            return None if value in ("yes", "no") else ("ZooKeeper ignores this value", "write yes or no")
    switch = as_switch(value)
    if isinstance(switch, bool) and value not in ("true", "false") and not name.isupper():
        return f"the daemon does not read {value} as a switch", f"write {str(switch).lower()}"
    return None


def _find_docker_type_error(name: str, value: Any) -> Refusal | None:
    """Return message and hint if a known key of daemon.json has a value of the wrong type; else None."""
    for kind, expected, names in _DOCKER_TYPES:
        if _is_among(name, names) and type(value) is not kind:
            return type_mismatch(expected, value), f"write {expected}, or Docker does not start"
    if name == "log-opts" and not all(isinstance(item, str | None) for item in value.values()):
        return "Docker does not start unless these values are strings", "put numbers and switches in quotes"
    return None
