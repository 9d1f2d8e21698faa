"""Save and restore the operator's settings in Mesos: the maintenance schedule and the quotas.

The rest of the masters' replicated log is the list of slaves, which register again by themselves.

Sources: docs/quota.md and docs/maintenance.md of Mesos 0.28.0; `src/master/quota_handler.cpp` of 1.11.0.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import pandas as pd

from runbook._util.wording import plural
from runbook.engine.diff import ABSENT, before_after
from runbook.engine.gates.request import GateRequest
from runbook.errors import NoLeader, ServiceError
from runbook.operations.backup.addresses import MovedAddresses
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.services.mesos.client import MesosMaster, masters_of
from runbook.services.mesos.election import RECOVERED
from runbook.services.mesos.slave.maintenance import SCHEDULE
from runbook.steps.api import SILENT
from runbook.store import Backup, BackupWriter

RESTORE_MESOS = "restore-mesos"
"""The gate before machines are scheduled for maintenance or quotas are set, either of which can withhold resources."""
ENTRY = "mesos/settings.json"
QUOTA = "/master/quota"

Json = dict[str, Any]


@dataclass(frozen=True)
class _MesosPlan(RestorePlan):
    """The settings that a restore writes.

    windows: the whole new maintenance schedule; None if it does not differ.
    quotas: the quotas to set, by role.
    replaced: the roles that have a quota now. Setting a quota for such a role overwrites it.
    """

    windows: list[Json] | None = None
    quotas: Mapping[str, Json] = field(default_factory=dict)
    replaced: frozenset[str] = frozenset()


class MesosSettings(RestorablePart):
    """A restore sets the windows and quotas of the backup, keeps all others, and brings no machine down or up."""

    name = "mesos"

    def applies(self) -> bool:
        return bool(self.site.having("mesos_master"))

    def preview(self) -> str:
        return _describe_settings(self._fetch_settings())

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        settings = self._fetch_settings()
        writer.add_json(ENTRY, settings)
        holds = [f"maintenance of {name}" for name in _split_windows_by_machine(settings["windows"])]
        holds += [f"quota of {role}" for role in settings["quotas"]]
        return {"text": _describe_settings(settings), "holds": sorted(holds)}

    def plan(self, backup: Backup) -> RestorePlan:
        """Plan to set the saved maintenance windows and quotas that the leading master lacks, behind a gate."""
        saved, current = backup.json(ENTRY), self._fetch_settings()
        moved = MovedAddresses.of(backup, self.site)
        desired, scheduled = (
            _split_windows_by_machine(json.loads(moved.replace(json.dumps(saved["windows"])))),
            _split_windows_by_machine(current["windows"]),
        )
        windows = {name: window for name, window in desired.items() if scheduled.get(name) != window}
        quotas = {
            role: quota for role, quota in saved["quotas"].items() if not _is_set(quota, current["quotas"].get(role))
        }
        differences = [
            *(_build_difference(f"maintenance of {name}", scheduled.get(name), windows[name]) for name in windows),
            *(_build_difference(f"quota of {role}", current["quotas"].get(role), quotas[role]) for role in quotas),
        ]
        table = pd.DataFrame([(item.subject, item.summary) for item in differences], columns=["setting", "change"])
        question = "change these settings of Mesos, which may then withhold resources from Marathon"
        down = [_name_machine(machine) for machine in saved["down"] if machine not in current["down"]]
        return _MesosPlan(
            tuple(differences),
            (GateRequest(RESTORE_MESOS, question, table),) if differences else (),
            tuple(f"{name} was down for maintenance: to bring it down again, run drain_slaves" for name in down),
            list((scheduled | windows).values()) if windows else None,
            quotas,
            frozenset(current["quotas"]),
        )

    def restore(self, backup: Backup, plan: RestorePlan) -> dict[str, str]:
        """Send the planned schedule and quotas to the leading master. Return its refusal for each item that failed."""
        assert isinstance(plan, _MesosPlan)
        failures: dict[str, str] = {}
        with masters_of(self.site) as masters:
            leader = masters.leader()
            if plan.windows is not None:
                machines = [item.subject for item in plan.differences if item.subject.startswith("maintenance ")]
                with _record_refusal(machines, failures):
                    leader.endpoint.request("POST", SCHEDULE, body={"windows": plan.windows})
            for role, quota in plan.quotas.items():
                with _record_refusal([f"quota of {role}"], failures):
                    _set_quota(leader, role, quota, exists=role in plan.replaced)
        return failures

    def _fetch_settings(self) -> Json:
        """Return the leading master's maintenance windows, machines that are down, and quotas. Raises NoLeader."""
        with masters_of(self.site) as masters:
            leader = masters.leader()
            _require_recovered(leader)
            endpoint = leader.endpoint
            answer = endpoint.get(QUOTA, expect={200, 404})  # quotas exist from 0.27 on
            quotas = answer.json() if answer.status == 200 else {}
            settings = {
                "windows": endpoint.get(SCHEDULE).json().get("windows", []),
                "down": endpoint.get("/master/maintenance/status").json().get("down_machines", []),
                "quotas": _parse_quotas(quotas),
            }
            _require_recovered(leader)
        return settings


@contextmanager
def _record_refusal(items: list[str], failures: dict[str, str]) -> Iterator[None]:
    """Catch a refusal of the master, and store its message in `failures` for each of `items`."""
    try:
        yield
    except SILENT:
        raise
    except ServiceError as error:
        failures.update(dict.fromkeys(items, error.message))


def _require_recovered(leader: MesosMaster) -> None:
    """Raise NoLeader for a master that has restarted or has not read its log yet: it reports no settings at all."""
    if RECOVERED not in leader.metrics():
        message = f"{leader.name} no longer leads, or has not recovered its registry"
        raise NoLeader(message, "wait until a master leads, then repeat this command")


def _describe_settings(settings: Json) -> str:
    machines, quotas = len(_split_windows_by_machine(settings["windows"])), len(settings["quotas"])
    return f"{plural(machines, 'machine')} in the maintenance schedule, {plural(quotas, 'quota')}"


def _build_difference(subject: str, current: Json | None, saved: Json) -> Difference:
    """Return a difference with both values, so that a value that is set during the restore is saved too."""
    exists = current is not None
    diff = before_after({subject: (json.dumps(current) if exists else ABSENT, json.dumps(saved))})
    return Difference("mesos", subject, "replace" if exists else "set", diff, overwrites=exists)


def _name_machine(machine: Json) -> str:
    return " ".join(dict.fromkeys(machine[key].lower() for key in ("hostname", "ip") if key in machine))


def _split_windows_by_machine(windows: list[Json]) -> dict[str, Json]:
    """Return one window per machine, by machine name. That is equivalent: a machine is in at most one window."""
    return {
        _name_machine(machine): {**window, "machine_ids": [machine]}
        for window in windows
        for machine in window["machine_ids"]
    }


def _parse_quotas(answer: Json) -> dict[str, Json]:
    """Return the `guarantees` of each role by resource, and from Mesos 1.9 on its `limits`."""
    quotas: dict[str, Json] = {
        info["role"]: {"guarantees": {resource["name"]: resource["scalar"] for resource in info.get("guarantee", ())}}
        for info in answer.get("infos", ())
    }
    for config in answer.get("configs", ()):
        quotas[config["role"]] = {name: config.get(name, {}) for name in ("guarantees", "limits")}
    return quotas


def _is_set(saved: Json, current: Json | None) -> bool:
    return current is not None and all(current.get(name) == value for name, value in saved.items())


def _set_quota(leader: MesosMaster, role: str, quota: Json, *, exists: bool) -> None:
    """Set a role's quota; before Mesos 1.9, delete an existing one first. `force`: slaves may still be missing."""
    if "limits" in quota:
        update = {"force": True, "quota_configs": [{"role": role, **quota}]}
        leader.endpoint.request("POST", "/api/v1", body={"type": "UPDATE_QUOTA", "update_quota": update})
        return
    if exists:
        leader.endpoint.request("DELETE", f"{QUOTA}/{quote(role)}")
    guarantee = [{"name": name, "type": "SCALAR", "scalar": value} for name, value in quota["guarantees"].items()]
    try:
        leader.endpoint.request("POST", QUOTA, body={"role": role, "guarantee": guarantee, "force": True})
    except ServiceError as error:
        if exists:
            error.message = f"the quota of {role} is removed, and setting the saved one failed: {error.message}"
        raise
