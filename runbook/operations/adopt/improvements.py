"""Derive the section `improvements`: a switch is true only if the cluster already has that improvement."""

from runbook.operations.adopt.draft import Draft
from runbook.services.syslog import steps as syslog
from runbook.site.schema import ImprovementParameters


def improvements(draft: Draft) -> dict[str, bool]:
    """Return every switch of `improvements`, true if all writable hosts have it. MySQL's come from `draft.data`."""
    hosts = [host for host in draft.hosts if not draft.entry(host.name).get("read_only")]
    rules = [host.survey.rules for host in hosts if host.survey and syslog.ROLES.intersection(host.roles)]
    rotating = [any(text.startswith(syslog.HEADER) for text in files.values()) for files in rules]
    libprocess_ips = [host.daemon("marathon").variable("LIBPROCESS_IP") for host in hosts if "marathon" in host.roles]
    return {
        **dict.fromkeys(ImprovementParameters.model_fields, False),
        **draft.data.get("improvements", {}),
        "log_rotation": bool(rotating) and all(rotating),
        "libprocess_ip": bool(libprocess_ips) and all(libprocess_ips),
    }
