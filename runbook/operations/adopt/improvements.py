"""The section `improvements`: each is on if the cluster has it already, and is otherwise a line to switch on."""

from __future__ import annotations

from runbook.operations.adopt.draft import Draft
from runbook.services.syslog import steps as syslog
from runbook.site.schema import ImprovementParameters


def improvements(draft: Draft) -> dict[str, bool]:
    """Return all switches. Those of MySQL are taken from the data."""
    hosts = [host for host in draft.hosts if not draft.entry(host.name).get("read_only")]
    rules = [host.survey.rules for host in hosts if host.survey and syslog.ROLES.intersection(host.roles)]
    rotating = [any(text.startswith(syslog.HEADER) for text in files.values()) for files in rules]
    announcing = [host.daemon("marathon").variable("LIBPROCESS_IP") for host in hosts if "marathon" in host.roles]
    return {
        **dict.fromkeys(ImprovementParameters.model_fields, False),
        **draft.data.get("improvements", {}),
        "log_rotation": bool(rotating) and all(rotating),
        "libprocess_ip": bool(announcing) and all(announcing),
    }
