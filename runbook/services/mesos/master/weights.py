"""The weights of roles. From Mesos 1.0 on, those in the registry override the flag `--weights`.

Sources: `Master::_recover` in src/master/master.cpp, and docs/weights.md, of 1.0.0.
"""

from runbook.engine.checks import CheckOutcome
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.client import Masters
from runbook.site import Site


def ignored_weights(site: Site, masters: Masters) -> CheckOutcome | None:
    """Return a failed outcome if the leader ignores its declared flag `weights`; else None. Raises ServiceError."""
    is_declared = any(site.declared(host, "mesos_master").get("weights") for host in site.having("mesos_master"))
    if not is_declared or min(version_numbers(site.on(host).mesos.version) for host in site.having("mesos_master")) < (
        1,
    ):
        return None
    leader = masters.leader()
    if not (flag := leader.flags().get("weights")):
        return None
    try:
        desired = {role: float(weight) for role, weight in (pair.split("=") for pair in flag.split(",") if pair)}
    except ValueError:
        return CheckOutcome(False, f"could not read --weights={flag}", hint="write ROLE=NUMBER,…", final=True)
    used = leader.weights()
    differences = [
        f"the weight of {role} is {used.get(role, 1):g}, expected {desired.get(role, 1):g}"
        for role in sorted(used | desired)
        if used.get(role, 1) != desired.get(role, 1)
    ]
    if not differences:
        return None
    text = f"{leader.name} ignores --weights, because the registry has weights: {'; '.join(differences)}"
    hint = "set them with PUT /weights on the leader, or declare the weights that are in use"
    return CheckOutcome(False, text, hint=hint, final=True)
