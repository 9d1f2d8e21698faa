"""Whether the registry still accepts pushes. Pulls work all the same, so nothing else shows it until a push fails."""

from __future__ import annotations

from runbook.errors import RunbookError
from runbook.findings import Finding, Severity
from runbook.secrets import mask
from runbook.services.registry.client import Registry
from runbook.services.registry.errors import MAKE_WRITABLE
from runbook.site import Site


def findings(site: Site) -> list[Finding]:
    """Return a finding if the registry is read-only, or cannot be asked. Writes nothing to it, and raises nothing."""
    if site.registry_address is None:
        return []
    host = site.having("registry")[0].name
    try:
        with Registry.of(site) as registry:
            registry.ping()
            is_read_only = registry.is_read_only()
    except RunbookError as error:
        hint = error.hint or "verify chapter 7"
        return [Finding(host, "the registry could not be asked", mask(error.message), hint, Severity.UNKNOWN)]
    if is_read_only:
        evidence = f"{site.registry_address} allows no uploads"
        return [Finding(host, "the registry is read-only", evidence, MAKE_WRITABLE, Severity.WARNING)]
    return []
