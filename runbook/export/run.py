"""Run an export, from the definitions of its source to the files in its directory."""

import os
from pathlib import Path
from typing import Literal

import msgspec

from runbook._util.decoding import from_json
from runbook._util.wording import first, plural
from runbook.export import clients, decisions, directory, secret_script
from runbook.export.compose import writer as compose
from runbook.export.decisions import Decisions
from runbook.export.kubernetes import kustomization
from runbook.export.kubernetes import writer as kubernetes
from runbook.export.plan import ExportPlan, plan
from runbook.export.reading.sources import SourceContent
from runbook.export.report import acceptance
from runbook.export.report import result as report
from runbook.export.report.result import ExportReport
from runbook.export.staying import ALL_GROUPS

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
    result.warnings.extend(
        [*acceptance.warnings(planned, result, path), *_compare_secrets_with_last_export(to, result)]
    )
    result.warnings.extend([*_list_ineffective_decisions(planned), *_warn_of_uninspected_images(planned)])
    templates = {decisions.FILE: _build_decisions_template(target, planned, result.proposals)}
    if target == "kubernetes":
        templates |= kustomization.first_patches(to)
    directory.write(to, target, ids, {**files, **result.files()}, templates)
    return result


def convert(target: Target, planned: ExportPlan) -> tuple[dict[str, str], ExportReport]:
    """Return the text of each file for a target, and the report. This completes the ledgers, and writes no file."""
    write, secret_name = _WRITERS[target]
    files = {**write(planned), **secret_script.write(planned, target)}
    clients.report(planned, target)
    return files, report.of(planned, target, secret_name)


def _list_ineffective_decisions(planned: ExportPlan) -> list[str]:
    """Return a warning on decisions that change nothing. It is not an error: earlier releases accepted them."""
    decided = planned.decisions
    images = [container.image.value for app in planned.apps for container in app.workload.containers]
    ineffective = [
        f"registries.{old}" for old in decided.registries if not any(i.startswith(f"{old}/") for i in images)
    ]
    groups = {group for app in planned.apps for front in app.balancing.frontends for group in front.groups}
    ineffective += [f"balancers.{group}" for group in decided.balancers if group not in {ALL_GROUPS, *groups}]
    hosts = {site.host for app in planned.apps for site in app.reach.virtual_hosts}
    if isinstance(decided.tls, dict):
        ineffective += [f"tls.{host}" for host in decided.tls if host not in {"*", *hosts}]
    if not hosts:
        ineffective += [
            key for key in ("tls", "gateway_class", "ingress_controller") if getattr(decided, key) is not None
        ]
    for app in planned.apps:
        if decided.own(app.item.id).service_type and not app.workload.offered_ports:
            ineffective.append(f"apps.{app.item.id}.service_type")
    return [f"{first(ineffective, 10)}: matches no image, port or label; correct or remove it"] if ineffective else []


def _warn_of_uninspected_images(planned: ExportPlan) -> list[str]:
    """Return a warning if the source did not show some images. No remark can then name their volumes."""
    images = {container.image.value for app in planned.apps for container in app.workload.containers}
    unknown = images - {"", *planned.content.images}
    if not unknown:
        return []
    risk = "data in a VOLUME that the app does not mount is not moved, also for a ready app"
    return [f"{plural(len(unknown), 'image')} not inspected: {risk}; check with `docker image inspect`"]


def _compare_secrets_with_last_export(to: Path, result: ExportReport) -> list[str]:
    """Return warnings on secrets whose meaning has changed since the last export in `to`, or that are gone.

    The secrets of a command are numbered, so a key gets another meaning when one before it is added or dropped.
    """
    try:
        earlier = from_json(directory.read(to, "report.json"), ExportReport)
    except OSError, msgspec.MsgspecError:
        return []  # the first export; or an edited report, which `directory.write` refuses
    before = {app.id: app.secrets for app in earlier.apps if app.file}
    changed, dropped = [], []
    for app in result.apps:
        contents = {secret.place: secret.content for secret in app.secrets}
        for secret in before.get(app.id, ()) if app.file else ():
            if contents.get(secret.place, secret.content) != secret.content:
                changed.append(secret.place)
            elif secret.content not in contents.values():
                dropped.append(f"{app.id} {secret.content.partition(' of ')[2]}")
    messages = {
        "may stand for another value than in the last export; if you have created it, check it": changed,
        "no longer has a secret that the last export found; if the value is secret, decide `secret`": dropped,
    }
    return [f"{first(names, 10)}: {message}" for message, names in messages.items() if names]


def _build_decisions_template(target: Target, planned: ExportPlan, proposals: dict[str, str]) -> str:
    """Return the text of a new `decisions.yml`, with this export's apps, registries and hosts as examples."""
    images = {app.item.id: [container.image.value for container in app.workload.containers] for app in planned.apps}
    prefixes = {image.partition("/")[0] for app in planned.apps for image in app.images if "/" in image}
    registries = sorted(prefix for prefix in prefixes if "." in prefix or ":" in prefix)
    hosts = sorted({host for app in planned.apps for host in app.data_hosts})
    return decisions.template(target, sorted(id for id in images if "" in images[id]), registries, hosts, proposals)
