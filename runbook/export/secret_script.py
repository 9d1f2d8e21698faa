"""Build the script with which the operator creates namespaces and secrets. It contains no secret value."""

import shlex
from pathlib import Path

import jinja2

from runbook.export.compose import writer as compose
from runbook.export.model import SecretKey
from runbook.export.plan import ExportPlan, PlannedApp

FILE = "secrets.sh"


def is_needed(plan: ExportPlan) -> bool:
    """Whether the written files need a secret or a namespace."""
    written = [app for app in plan.apps if app.is_written]
    return bool(plan.namespaces) or any(app.workload.secrets or plan.decisions.pull_secret for app in written)


def write(plan: ExportPlan, target: str) -> dict[str, str]:
    """Return the name and text of `secrets.sh`, or {} if there is nothing to create."""
    if not is_needed(plan):
        return {}
    environment = jinja2.Environment(undefined=jinja2.StrictUndefined, trim_blocks=True)
    environment.filters["quote"] = shlex.quote
    template = environment.from_string(Path(__file__).with_name(f"{FILE}.j2").read_text(encoding="utf-8"))
    script = template.render(
        target=target,
        apps=sorted((app for app in plan.apps if app.is_written), key=lambda app: app.item.id),
        other_namespaces=sorted(set(plan.namespaces) - {app.namespace for app in plan.apps if app.is_written}),
        pull_secret=plan.decisions.pull_secret,
        value_file=value_file,
        needs_file=_needs_file,
        variable=compose.secret_variable,
    )
    return {FILE: script}


def command(target: str) -> str:
    """Return the command that runs the script in the directory of the export.

    The values go into the home directory: beside the export they could be committed with it. Two exports can have
    apps of the same id, so each gets its own directory there.
    """
    start = " docker compose up --detach" if target == "compose" else ""
    return f'sh {FILE} "$HOME/.runbook-secrets$PWD"{start}'


def value_file(app: PlannedApp, secret: SecretKey) -> str:
    """Return the file of a value, relative to the directory of values. An id has no `_`, so no two apps share one."""
    return f"{app.item.id[1:].replace('/', '_')}/{secret.key}"


def _needs_file(app: PlannedApp, secret: SecretKey) -> bool:
    """Return whether a secret cannot be typed at a prompt, because it is long or is mounted as a file."""
    mounts = [mount for container in app.workload.containers for mount in container.mounts]
    return secret.is_long or any(mount.kind == "secret" and mount.source == secret.key for mount in mounts)
