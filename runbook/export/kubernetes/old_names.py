"""Build the CoreDNS rules that resolve the old names of apps to their Services."""

from runbook.export.addresses import AddressBook
from runbook.export.plan import ExportPlan

FILE = "old-names.conf"

_HEAD = """\
# The names of Mesos-DNS and DC/OS, for CoreDNS. Put these lines into the block of its Corefile that has `kubernetes`,
# or into a file which that block imports. Replace them after each export.
"""


def write(plan: ExportPlan) -> dict[str, str]:
    """Return the name and text of the rules file, or {} without `old_names`. Store the names in `reach.kept_names`."""
    if not plan.decisions.old_names:
        return {}
    book, domain, lines = AddressBook(plan), plan.decisions.cluster_domain or "cluster.local", []
    for app in plan.apps:
        app.reach.kept_names = book.names_to_keep(app)
        lines += [f"rewrite name exact {old} {new.host}.svc.{domain}\n" for old, new in app.reach.kept_names.items()]
    return {FILE: _HEAD + "".join(sorted(lines))}
