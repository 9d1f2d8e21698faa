"""The overrides of simulated hosts, which expose code that reads a parameter from `site` instead of `site.on(host)`.

The site-wide directories and ports are decoys: every host overrides them with those of the model. One member also
differs from the others in a setting, which exposes the view of the wrong host.
"""

from collections.abc import Collection

DECOY = "/site-wide"
"""The beginning of each site-wide directory. No host has it."""
DECOY_PORTS = {"master": 6050, "slave": 6051, "marathon": 6080}
"""The site-wide ports. No daemon listens on them."""

_OF_ROLE = {
    "zookeeper": {
        "zookeeper.conf_dir": "/etc/zookeeper/conf",
        "zookeeper.data_dir": "/var/lib/zookeeper",
        "zookeeper.log_dir": "/var/log/zookeeper",
        "zookeeper.pid_dir": "/var/lib/zookeeper",
    },
    "mesos_master": {
        "mesos.master.port": 5050,
        "mesos.master.work_dir": "/var/lib/mesos",
        "mesos.master.log_dir": "/var/log/mesos",
    },
    "mesos_slave": {
        "mesos.slave.port": 5051,
        "mesos.slave.work_dir": "/var/lib/mesos",
        "mesos.master.log_dir": "/var/log/mesos",
    },
    "marathon": {"marathon.http_port": 8080},
}
_OWN_INIT_LIMITS = {"node2": 20}
_DEFAULT_INIT_LIMIT = 10


def overrides_of(host: str, roles: Collection[str]) -> dict[str, object]:
    """Return the `overrides` of a host with these roles."""
    overrides = {name: value for role in roles for name, value in _OF_ROLE.get(role, {}).items()}
    if "zookeeper" in roles and host in _OWN_INIT_LIMITS:
        overrides["zookeeper.init_limit"] = _OWN_INIT_LIMITS[host]
    return overrides


def init_limit_of(host: str) -> int:
    """Return the `initLimit` with which the member on a host must run."""
    return _OWN_INIT_LIMITS.get(host, _DEFAULT_INIT_LIMIT)
