"""Whether a server blocks the hosts that connect without a login, as Marathon's TCP health check does.

Source: 'DNS Lookups and the Host Cache' of MySQL 5.7.
"""

from collections.abc import Mapping
from typing import Any

VARIABLES = """SHOW VARIABLES WHERE variable_name IN
('host_cache_size', 'innodb_force_recovery', 'log_error', 'max_connect_errors', 'skip_name_resolve', 'version')"""
STOP_COUNTING = (
    "add --skip-name-resolve to the server's command, unless an account names its host by a name. Or do without the "
    "TCP health check: set improvements.mysql_health_check to false"
)
_NEVER = 10_000_000
"""A limit of errors that a check every 10 s takes three years to reach."""


def has_tcp_check(app: Mapping[str, Any]) -> bool:
    """Return whether an app has a health check that connects without a login."""
    return any("TCP" in check.get("protocol", "") for check in app.get("healthChecks") or ())


def count_allowed_errors(variables: Mapping[str, str]) -> int:
    """Return after how many connections without a login a server with these `VARIABLES` blocks a host; 0 for never."""
    if variables.get("skip_name_resolve") != "OFF" or variables.get("host_cache_size") == "0":
        return 0
    limit = int(variables["max_connect_errors"])
    return limit if limit < _NEVER else 0
