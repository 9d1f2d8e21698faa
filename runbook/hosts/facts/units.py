"""The state of systemd and its units.

Sources: systemctl(1); answers of systemd 219-19 and 219-78 (tests/payloads/centos7/).
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, SingleFact, Unknown
from runbook.hosts.facts.lines import facts

_SYSTEMD = "systemd"
NO_MANAGER = "not been booted with systemd|Failed to get D-Bus connection|Failed to connect to bus"
"""A pattern for what systemctl prints if another init runs."""


def _build_systemctl_script(arguments: Sh) -> Sh:
    """Return a script that runs systemctl, and prints `none` or `unbooted` on a host without systemd."""
    return sh(
        t"command -v systemctl >/dev/null || {{ echo none; exit; }}\n"
        t"systemctl {arguments} || {{ status=$?; [ -d /run/systemd/system ] || echo unbooted; exit $status; }}"
    )


def _lacks_systemd(fetched: Fetched) -> bool:
    """Return whether the output shows that the host has no systemctl, or was booted with another init."""
    if fetched.status:
        return fetched.out.strip() == "unbooted" and re.search(NO_MANAGER, fetched.err) is not None
    return fetched.out.strip() == "none"


@dataclass(frozen=True)
class UnitState:
    """A unit as systemd has it in memory.

    load, active, sub, enablement: its LoadState, ActiveState, SubState and UnitFileState.
    id: its primary name. main_pid: 0 if it has no main process. active_since: in seconds since the boot.
    fragment, drop_ins: its files. needs_reload: whether these have changed since systemd read them.
    properties: all that `systemctl show` printed, which leaves out empty values.
    """

    load: str
    active: str
    drop_ins: tuple[str, ...] = ()
    sub: str = ""
    enablement: str = ""
    id: str = ""
    main_pid: int = 0
    active_since: float = 0.0
    fragment: str = ""
    needs_reload: bool = False
    user: str = ""
    properties: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def is_stopped(self) -> bool:
        """Whether it has no process, and systemd is not about to start one."""
        return self.active in ("inactive", "failed")


NO_UNIT = UnitState("not-found", "inactive", sub="dead")
"""What systemd shows for a unit that is missing."""


@dataclass(frozen=True)
class Unit(Fact[UnitState]):
    """A unit by its name. It is missing if it has no file and is inactive: a process can outlive its unit's file."""

    name: str

    program = _SYSTEMD
    # No property is named: 219-78 gives up at one that a unit lacks, such as the MainPID of a timer.
    script = _build_systemctl_script(Sh('show -- "$@"'))

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[UnitState]]:
        """Return each unit's state from `systemctl show`. On a host without systemd, all are Missing."""
        if _lacks_systemd(fetched):
            return dict.fromkeys(asked, Missing())
        if fetched.status:
            return {}
        # Only the order tells which paragraph belongs to an alias. A value may contain an empty line.
        paragraphs = fetched.out.strip().split("\n\n") if len(asked) > 1 else [fetched.out]
        return {fact: _parse_unit(dict(facts(text))) for fact, text in zip(asked, paragraphs, strict=True)}


def _parse_unit(properties: Mapping[str, str]) -> FactAnswer[UnitState]:
    """Return a unit's state from its properties; Missing if it has no file and is inactive."""
    load, active = properties["LoadState"], properties["ActiveState"]
    if (load, active) == (NO_UNIT.load, NO_UNIT.active):
        return Missing()
    unit = UnitState(
        load,
        active,
        tuple(properties.get("DropInPaths", "").split()),
        sub=properties.get("SubState", ""),
        enablement=properties.get("UnitFileState", ""),
        id=properties.get("Id", ""),
        main_pid=int(properties.get("MainPID", 0)),
        active_since=int(properties.get("ActiveEnterTimestampMonotonic", 0)) / 1e6,
        fragment=properties.get("FragmentPath", ""),
        needs_reload=properties.get("NeedDaemonReload") == "yes",
        user=properties.get("User", ""),
        properties=properties,
    )
    return Found(unit)


@dataclass(frozen=True)
class Enablement(SingleFact[str]):
    """The answer of `systemctl is-enabled`. Unlike `UnitState.enablement`, it is also known for an init script."""

    name: str

    program = _SYSTEMD
    script = 'exec systemctl is-enabled -- "$1"'
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> str:
        return str(re.findall(r"(?m)^[a-z-]+$", fetched.out)[-1])


class ManagerEnvironment(SingleFact[Mapping[str, str]]):
    """The variables that systemd passes to every unit; PATH is always among them. There are none without systemd."""

    program = _SYSTEMD
    script = _build_systemctl_script(Sh("show-environment"))
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> Mapping[str, str] | Unknown:
        """Return the variables that systemctl listed; none without systemd, Unknown if it failed."""
        if _lacks_systemd(fetched):
            return {}
        if fetched.status:
            return fetched.failure(_SYSTEMD)
        if not (variables := facts(fetched.out)):
            raise ValueError("`systemctl show-environment` printed no variable")
        return _Variables(variables)


class _Variables(dict[str, str]):
    def __repr__(self) -> str:
        return f"<variables {', '.join(self)}>"  # a value may be a secret


class SystemdVersion(SingleFact[int]):
    """The version of systemd, such as 219."""

    program = _SYSTEMD
    script = "exec systemctl --version"

    def read(self, fetched: Fetched) -> int:
        return int(fetched.out.split()[1])


class SystemState(SingleFact[str]):
    """The answer of `systemctl is-system-running`, such as `running` or `degraded`. Missing without systemctl."""

    program = _SYSTEMD
    script = "command -v systemctl >/dev/null || { echo none; exit; }\nexec systemctl is-system-running"
    statuses = (0, 1)

    def read(self, fetched: Fetched) -> str | Missing:
        """Return the state that systemctl printed; Missing without systemctl. Raises ValueError for any other text."""
        state = fetched.out.strip()
        if state == "none":
            return Missing()
        if not re.fullmatch("initializing|starting|running|degraded|maintenance|stopping|offline|unknown", state):
            raise ValueError("`systemctl is-system-running` printed no known state")
        return state


class FailedUnits(SingleFact[tuple[str, ...]]):
    """The names of the units that have failed."""

    program = _SYSTEMD
    script = "exec systemctl list-units --failed --plain --full --no-pager"

    def read(self, fetched: Fetched) -> tuple[str, ...]:
        if "units listed" not in fetched.out:
            raise ValueError("the output of `systemctl list-units --failed` was cut before its count of units")
        return tuple(re.findall(r"(\S+) +\S+ +failed +failed\b", fetched.out))
