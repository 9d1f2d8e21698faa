"""The result of an export: for the terminal, as HTML and as JSON. It names fields, and repeats no value of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Literal, get_args

import jinja2
import msgspec
from markupsafe import Markup

from runbook.export.ledger import Need, Remark, Treatment, dotted
from runbook.export.plan import DataMove, ExportPlan, PlannedApp
from runbook.export.sources import SourceItem
from runbook.wording import plural

Readiness = Literal["ready", "needs a decision", "blocked", "skipped"]

_HERE = Path(__file__).parent
_TREATMENTS = {treatment: treatment.name.lower() for treatment in Treatment}


class FieldReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """What became of a field. `open`: whether the operator has yet to deal with it."""

    field: str
    treatment: str
    reason: str
    hint: str = ""
    open: bool = False


class SecretReport(msgspec.Struct, frozen=True):
    """A secret to create: its `place` in the target, and where its `content` comes from."""

    place: str
    content: str


class ItemReport(msgspec.Struct, frozen=True):
    """One app, pod or group. `file` is empty if it is not written.

    `remarks`: all that is not exact, also about what the definition leaves unstated. `fields`: every value of the
    definition.
    """

    id: str
    kind: str
    status: Readiness
    file: str
    origin: str
    remarks: list[FieldReport]
    secrets: list[SecretReport]
    data: list[DataMove]
    fields: list[FieldReport]

    @property
    def counts(self) -> list[int]:
        """The numbers of values that were mapped, approximated, refused and unknown."""
        counts = Counter(field.treatment for field in self.fields)
        return [counts[name] for name in _TREATMENTS.values()]


class ExportReport(msgspec.Struct, frozen=True):
    """An export. `notes`: what the source could not provide."""

    target: str
    apps: list[ItemReport]
    groups: list[ItemReport]
    namespaces: list[str]
    notes: list[str]

    @property
    def is_exact(self) -> bool:
        """Whether everything is mapped, in all apps that are not skipped."""
        return not self.notes and not any(item.remarks for item in self.items if item.status != "skipped")

    @property
    def items(self) -> list[ItemReport]:
        """The apps, and the groups that have remarks."""
        return [*self.apps, *(group for group in self.groups if group.remarks)]

    @property
    def summary(self) -> str:
        """`2 of 3 apps written; ready: 2, blocked: 1`."""
        counts = Counter(app.status for app in self.apps)
        parts = ", ".join(f"{status}: {counts[status]:,}" for status in get_args(Readiness) if counts[status])
        return f"{sum(bool(app.file) for app in self.apps):,} of {plural(len(self.apps), 'app')} written; {parts}"

    @property
    def table(self) -> list[list[str]]:
        """The table of apps, with its heading."""
        heading = ["app", "status", *_TREATMENTS.values(), "file"]
        return [
            heading,
            *([app.id, app.status, *map(str, app.counts), app.file or "not written"] for app in self.items),
        ]

    def text(self) -> Iterator[str]:
        """Yield the lines for a terminal. They are aligned here: rich needs seconds for a thousand rows."""
        rows = self.table
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            yield "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for item in self.items:
            if item.remarks or item.secrets:
                yield from ("", f"{item.id} ({item.status})")
            for remark in item.remarks:
                subject = f"{remark.field}: " if remark.field else ""
                yield f"  {'!' if remark.open else ' '} {subject}{remark.treatment}: {remark.reason}"
                yield f"      hint: {remark.hint}"
            yield from (f"    create {secret.place}: {secret.content}" for secret in item.secrets)
        yield ""
        yield from (f"create the namespace {name}" for name in self.namespaces)
        yield from (*self.notes, self.summary)

    def files(self) -> dict[str, str]:
        """Return report.html and report.json."""
        environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
        template = environment.from_string((_HERE / "report.html.j2").read_text(encoding="utf-8"))
        style = Markup((_HERE.parent / "records" / "page.css").read_text(encoding="utf-8"))
        data = msgspec.json.format(msgspec.json.encode(self), indent=1).decode()
        return {"report.html": template.render(report=self, style=style), "report.json": f"{data}\n"}


def of(plan: ExportPlan, target: str, secret_name: Callable[[PlannedApp, str], str]) -> ExportReport:
    """Close the ledgers of a plan whose writer has run."""
    planned = {app.item.id: app for app in plan.apps}
    apps: list[ItemReport] = []
    groups: list[ItemReport] = []
    for item in sorted(plan.content.items, key=lambda item: (item.id, item.origin)):
        app = planned.get(item.id) if item.kind in ("app", "pod") else None
        secrets = [SecretReport(secret_name(app, one.key), one.content) for one in app.workload.secrets] if app else []
        (groups if item.kind == "group" else apps).append(_item(item, app, secrets))
    namespaces = sorted({app.namespace for app in plan.apps if app.namespace and app.is_written})
    return ExportReport(target, apps, groups, namespaces, plan.content.notes)


def _item(item: SourceItem, app: PlannedApp | None, secrets: list[SecretReport]) -> ItemReport:
    ledger, accepted = item.root.ledger, app.decided.accept if app else ()
    balance = ledger.balance()
    every = dict.fromkeys([*(remark for remarks in ledger.remarks.values() for remark in remarks), *balance.values()])
    inexact = sorted(
        (remark for remark in every if remark.treatment), key=lambda one: (-one.need, dotted(one.location))
    )
    remarks = [
        FieldReport(dotted(one.location), _TREATMENTS[one.treatment], one.reason, one.hint, _is_open(one, accepted))
        for one in inexact
    ]
    fields = [FieldReport(dotted(leaf), _TREATMENTS[one.treatment], one.reason) for leaf, one in balance.items()]
    status: Readiness = "needs a decision" if any(remark.open for remark in remarks) else "ready"
    if ledger.need is Need.REPAIR:
        status = "blocked"
    elif app is None and item.kind != "group":
        status = "skipped"
    file, moves = app.file if app and app.is_written else "", app.moves if app else []
    return ItemReport(
        item.id or item.origin.place, item.kind, status, file, item.origin.place, remarks, secrets, moves, fields
    )


def _is_open(remark: Remark, accepted: Collection[str]) -> bool:
    return remark.need > Need.REVIEW or (remark.need is Need.REVIEW and dotted(remark.location) not in accepted)
