"""An export from its source to its directory."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Literal

from runbook.errors import ParameterError, Problem
from runbook.export import compose, decisions, directory, kubernetes, report
from runbook.export.decisions import Decisions
from runbook.export.plan import ExportPlan, plan
from runbook.export.report import ExportReport
from runbook.export.sources import SourceContent

Target = Literal["kubernetes", "compose"]

_WRITERS = {
    "kubernetes": (kubernetes.write, kubernetes.secret_name),
    "compose": (compose.write, compose.secret_name),
}


def export(target: Target, content: SourceContent, to: Path) -> ExportReport:
    """Write the apps of a source and the report into the directory `to`, following the decisions there.

    A content can be exported once: its ledgers are filled. Raises ParameterError for invalid decisions, colliding
    names and an occupied directory, and RunbookError if the directory cannot be written. Nothing is written then.
    """
    path, ids = to / decisions.FILE, {item.id for item in content.workloads}
    planned = plan(content, decisions.load(path, target, ids) if os.path.lexists(path) else Decisions())
    files, result = convert(target, planned)
    _refuse_idle_acceptance(planned, result, path)
    directory.write(to, target, ids, {**files, **result.files()}, _template(target, planned))
    return result


def convert(target: Target, planned: ExportPlan) -> tuple[dict[str, str], ExportReport]:
    """Return the text of each file for a target, and the report."""
    write, secret_name = _WRITERS[target]
    return write(planned), report.of(planned, target, secret_name)


def _refuse_idle_acceptance(planned: ExportPlan, result: ExportReport, path: Path) -> None:
    problems = [
        Problem(path, 0, f"apps.{app.id}.accept", f"the report has no remark on {name}", "correct or remove it")
        for app in result.apps
        for name in planned.decisions.of(app.id).accept
        if app.status != "skipped" and all(remark.field != name for remark in app.remarks)
    ]
    if problems:
        raise ParameterError(problems)


def _template(target: Target, planned: ExportPlan) -> str:
    images = {app.item.id: [container.image.value for container in app.workload.containers] for app in planned.apps}
    prefixes = {image.partition("/")[0] for app in planned.apps for image in app.images if "/" in image}
    registries = sorted(prefix for prefix in prefixes if "." in prefix or ":" in prefix)
    hosts = sorted({host for app in planned.apps for host in app.data_hosts})
    return decisions.template(target, sorted(id for id in images if "" in images[id]), registries, hosts)
