"""Record in the ledger the fields that no target has. One with Marathon's default value counts as mapped."""

import re
from typing import Any

from runbook.export.causes import (
    DETAIL,
    EXPOSURE,
    NO_EQUIVALENT,
)
from runbook.export.ledger import Cause, Cursor, Harm

LOST_VOLUME = Cause("lost-volume", "A volume is not exported, and the app starts without it", Harm.DATA_LOSS)

_STORAGE_OPTIONS = ("volume", "v", "volumes-from", "volume-driver", "mount")
_CONFINING_OPTIONS = ("security-opt", "net", "network")
_HARMLESS_OPTION = re.compile(
    r"(?:name|rm)=.*|log-driver=json-file|log-opt=max-(?:size|file)=.*|(?:oom-kill-disable|privileged|init)=false"
    r"|label=(?!SERVICE_|traefik\.).*"  # Registrator and Traefik read the labels of containers
)


def state(at: Cursor, *names: str) -> None:
    """Record these fields as mapped: Marathon adds them to its answers, and they are no part of the definition."""
    for name in names:
        if at[name]:
            at[name].whole().mapped("state of the old cluster, no part of the definition")


def without_equivalent(at: Cursor, reason: str, hint: str, *defaults: Any, cause: Cause = NO_EQUIVALENT) -> None:
    """Record a field that no target has: as mapped if its value is in `defaults`, otherwise as refused."""
    if at and at.whole().value in defaults:
        at.mapped("Marathon's default; that of the target applies")
    elif at:
        at.refused(reason, hint, cause)


def resource_roles(at: Cursor, *, has_nodes: bool) -> None:
    """Record `acceptedResourceRoles` as refused, unless it accepts any slave, or `run_on` is decided (`has_nodes`)."""
    if at and has_nodes:
        at.whole().mapped("replaced by decision")
        return
    anywhere = ["*"], ["*", "slave_public"], ["slave_public", "*"]
    hint = "on Kubernetes, decide the app's `run_on`; under Compose, choose a host that fits"
    without_equivalent(at, "the target has no resource roles", hint, *anywhere)


def scheduling(at: Cursor, backoff: dict[str, Cursor], *, is_resident: bool) -> None:
    """Record non-default scheduler settings as refused. `backoff` has the fields `seconds`, `factor` and `most`."""
    for name, defaults in {"seconds": (1,), "factor": (1.15,), "most": (300, 3600)}.items():
        reason, hint = "the delay between restarts cannot be set", "expect the delays of the target"
        without_equivalent(backoff[name], reason, hint, *defaults, cause=DETAIL)
    reason, hint = "the target chooses which instance ends first", "check that the app does not rely on the order"
    without_equivalent(at["killSelection"], reason, hint, "YOUNGEST_FIRST", "YoungestFirst", cause=DETAIL)
    usual = [{"inactiveAfterSeconds": wait, "expungeAfterSeconds": 2 * wait} for wait in (0, 300)]
    reason, hint = "the target decides when a node is lost", "on Kubernetes, set tolerationSeconds if it matters"
    without_equivalent(
        at["unreachableStrategy"], reason, hint, "disabled" if is_resident else None, *usual, cause=DETAIL
    )


def role(at: Cursor) -> None:
    """Record a non-default Mesos role as refused."""
    without_equivalent(at, "the target has no roles", "use a namespace with a quota", "*", "slave_public")


def disk_choice(persistent: Cursor) -> None:
    """Record as refused the fields with which a persistent volume chooses its disk."""
    for name in ("type", "maxSize", "profileName", "constraints"):
        without_equivalent(
            persistent[name], "the target cannot choose a disk this way", "use a storage class or driver", "root"
        )


def network_policy(at: Cursor) -> None:
    """Record as refused the groups or labels by which a network plugin may have restricted traffic."""
    without_equivalent(at, "all apps share one network", "restrict the traffic if this setting did", cause=EXPOSURE)


def docker_option(key: str, value: str, at: Cursor) -> None:
    """Record an option of `docker run` as refused, with a cause that fits the harm of its loss."""
    reason, hint = f"no equivalent is written for Docker's option {key}", "carry it over by hand if it matters"
    if key in _STORAGE_OPTIONS:
        reason += ": the app starts without this data, and what it writes there ends with its container"
        at.refused(reason, "add the volume and copy its data by hand, before you start the app", LOST_VOLUME)
    elif key in _CONFINING_OPTIONS and not value.endswith(("host", "bridge", "unconfined")):
        at.refused(reason, "confine the app in the same way by hand", EXPOSURE)
    else:
        at.refused(reason, hint, DETAIL if _HARMLESS_OPTION.fullmatch(f"{key}={value}") else NO_EQUIVALENT)
