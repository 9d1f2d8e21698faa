"""Every name of an earlier release that has no successor. Its use raises an error that names what to use instead.

Most of them are scripts that facts have replaced, or parse and judge the output of such a script.
"""

from __future__ import annotations

_DAILY_CHECK = "runbook.chapters.ClusterCheck.findings"

REMOVED: dict[str, tuple[str, str]] = {
    "runbook.operations.cluster_check.hosts": ("LOGS docker_version judge measured question", _DAILY_CHECK),
    "runbook.operations.cluster_check.scheduling": ("SchedulerNumbers judge versions", _DAILY_CHECK),
    "runbook.operations.cluster_check.zookeeper": (
        "DIAGNOSE QUESTION EnsembleNumbers MemberNumbers after_reboot judge",
        _DAILY_CHECK,
    ),
    "runbook.remote.readings": ("Readings ScriptReading readings", "runbook.facts.cache.cache"),
    "runbook.services.registry.diagnose": (
        "container_findings trust_findings",
        "runbook.chapters.RegistryChapter.find_causes",
    ),
    "runbook.services.registry_web.diagnose": (
        "Reply ServiceReport WebUiReport collect read_reply registry_script web_ui_script",
        "runbook.chapters.RegistryWeb.diagnose",
    ),
    "runbook.services.zookeeper.diagnose": ("PREALLOCATED SKEW Reports", "runbook.chapters.ZooKeeper.diagnose"),
}
"""For each module: the names, and what to use."""


def refusal(module: str, name: str) -> str | None:
    """Return the message for a name that was removed; None for any other."""
    names, instead = REMOVED.get(module, ("", ""))
    if name not in names.split():
        return None
    return f"{module}.{name} was removed: use {instead}"
