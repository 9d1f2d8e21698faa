"""Build the report of an export, for the terminal, as HTML and as JSON. It contains no secret."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Literal, NamedTuple, get_args

import msgspec

from runbook._util.wording import plural
from runbook.export import addresses, decisions, differences, secret_script
from runbook.export.kubernetes import old_names
from runbook.export.ledger import CAUSES, Need, Remark, Treatment, dotted
from runbook.export.plan import DataMove, ExportPlan, PlannedApp
from runbook.export.reach import AddressChange
from runbook.export.reading.sources import SourceItem
from runbook.export.report import order
from runbook.export.report.order import MoveStep
from runbook.records import templates

Readiness = Literal["ready", "needs a decision", "blocked", "skipped", "stays on Marathon"]
RemarkState = Literal["open", "accepted by field", "accepted", "note"]

_HERE = Path(__file__).parent
_TREATMENTS = {treatment: treatment.name.lower() for treatment in Treatment}


class FieldReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """What became of a field. `open`: whether the operator has yet to deal with it.

    `accepted`: whether a decision closed the remark by naming its `cause`, or only its `field`.
    """

    field: str
    treatment: str
    reason: str
    hint: str = ""
    open: bool = False
    cause: str = ""
    accepted: Literal["", "cause", "field"] = ""

    @property
    def state(self) -> RemarkState:
        """Where the operator stands with the remark. A note asks for nothing."""
        if self.accepted:
            return "accepted" if self.accepted == "cause" else "accepted by field"
        return "open" if self.open else "note"


class CauseReport(msgspec.Struct, frozen=True):
    """A cause, with the ids of the apps that have its remarks in each state."""

    name: str
    title: str
    harm: str
    open: list[str]
    accepted_by_field: list[str]
    accepted: list[str]
    noted: list[str]

    @property
    def apps(self) -> dict[RemarkState, list[str]]:
        ids = self.open, self.accepted_by_field, self.accepted, self.noted
        return dict(zip(get_args(RemarkState), ids, strict=True))


class RemarkGroup(NamedTuple):
    """Remarks that read the same. Each of the `places` is an app's id and a field."""

    state: RemarkState
    reason: str
    hint: str
    places: list[tuple[str, str]]


class SecretReport(msgspec.Struct, frozen=True):
    """A secret to create: its `place` in the target, and where its `content` comes from.

    `description`: the content, for a person. `file`: where the script looks for the value.
    """

    place: str
    content: str
    description: str = ""
    file: str = ""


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
    addresses: list[AddressChange] = []

    @property
    def written(self) -> str:
        """The app's file; or `only its names`, or `not written`."""
        if self.status == "stays on Marathon" and any(change.new for change in self.addresses):
            return "only its names"
        return self.file or "not written"

    @property
    def counts(self) -> list[int]:
        """The numbers of values that were mapped, approximated, refused and unknown."""
        counts = Counter(field.treatment for field in self.fields)
        return [counts[name] for name in _TREATMENTS.values()]


class ExportReport(msgspec.Struct, frozen=True):
    """An export. `notes`: what the source could not provide.

    `causes`: worst first. `proposals`: entries for the decision `replace`. `command`: what provides the secrets and
    namespaces, in the directory of the export. `warnings`: on decisions, images, and changes since the last export.
    `differences`: what changes for every app. `order`: in which the apps can move. `prerequisites`: what the target
    must have for the names and routes.
    """

    target: str
    apps: list[ItemReport]
    groups: list[ItemReport]
    namespaces: list[str]
    notes: list[str]
    causes: list[CauseReport] = []
    proposals: dict[str, str] = {}
    command: str = ""
    warnings: list[str] = []
    differences: dict[str, str] = {}
    order: list[MoveStep] = []
    prerequisites: list[str] = []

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
        """One line such as `2 of 3 apps written; ready: 2, blocked: 1`."""
        counts = Counter(app.status for app in self.apps)
        parts = ", ".join(f"{status}: {counts[status]:,}" for status in get_args(Readiness) if counts[status])
        return f"{sum(bool(app.file) for app in self.apps):,} of {plural(len(self.apps), 'app')} written; {parts}"

    @property
    def table(self) -> list[list[str]]:
        """The table of apps, with its heading."""
        heading = ["app", "status", *_TREATMENTS.values(), "file"]
        return [
            heading,
            *([app.id, app.status, *map(str, app.counts), app.written] for app in self.items),
        ]

    @property
    def proposed_decisions(self) -> str:
        """The proposals as lines for the file of decisions; empty if there are none."""
        return decisions.replacing(self.proposals) if self.proposals else ""

    def remarks_of(self, cause: CauseReport) -> list[RemarkGroup]:
        """Return the remarks of a cause: open ones first, and then the most frequent."""
        places: dict[tuple[RemarkState, str, str], list[tuple[str, str]]] = {}
        for item in _select_moving(self.items):
            for remark in item.remarks:
                if remark.cause == cause.name:
                    places.setdefault((remark.state, remark.reason, remark.hint), []).append((item.id, remark.field))
        groups = [RemarkGroup(*wording, places[wording]) for wording in places]
        return sorted(groups, key=lambda group: (get_args(RemarkState).index(group.state), -len(group.places)))

    def text(self) -> Iterator[str]:
        """Yield every app with its remarks, secrets and addresses, for a terminal. `overview` has the short form."""
        yield from aligned(self.table)
        for item in self.items:
            if item.remarks or item.secrets or item.addresses:
                yield from ("", f"{item.id} ({item.status})")
            for remark in item.remarks:
                subject = f"{remark.field}: " if remark.field else ""
                yield f"  {'!' if remark.open else ' '} {subject}{remark.treatment}: {remark.reason}"
                yield f"      hint: {remark.hint} [{remark.cause}, {remark.state}]"
            yield from (f"    create {secret.place}: {secret.description}" for secret in item.secrets)
            yield from (f"    {one.kind}: {one.old} -> {one.new or 'no successor'}" for one in item.addresses)
        yield ""
        yield from (f"move {number}: {step.text}" for number, step in enumerate(self.order, 1))
        yield from self.prerequisites
        yield from (f"create the namespace {name}" for name in self.namespaces)
        yield from (f"for all apps: {sentence}" for sentence in self.differences.values())
        yield from self.proposed_decisions.splitlines()
        yield from (*self.notes, *self.warnings, self.summary)

    def files(self) -> dict[str, str]:
        data = msgspec.json.format(msgspec.json.encode(self), indent=1).decode()
        numbers = {item.id: number for number, item in enumerate(self.items, 1)}
        page = templates.render("report", _HERE, report=self, numbers=numbers, plural=plural)
        return {"report.html": page, "report.json": f"{data}\n"}


def aligned(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield the lines of a table. They are aligned here: rich needs seconds for a thousand rows."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        yield "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()


def of(plan: ExportPlan, target: str, secret_name: Callable[[PlannedApp, str], str]) -> ExportReport:
    """Return the report of a plan, from its ledgers. Its writer must have run."""
    planned = {app.item.id: app for app in plan.apps}
    apps: list[ItemReport] = []
    groups: list[ItemReport] = []
    for item in sorted(plan.content.items, key=lambda item: (item.id, item.origin)):
        app = planned.get(item.id) if item.kind in ("app", "pod") else None
        if app:
            apps.append(_build_item_report(item, app, _list_secrets(app, secret_name), app.decided.accept))
        elif item.kind == "group":
            groups.append(_build_item_report(item, None, [], plan.decisions.all_apps.accept))
        else:
            apps.append(_build_item_report(item, None, [], ()))
    return ExportReport(
        target,
        apps,
        groups,
        namespaces=plan.namespaces,
        notes=plan.content.notes,
        causes=_summarize_causes([*apps, *groups]),
        differences=differences.GENERAL[target],
        proposals=addresses.proposals(plan),
        order=order.of(plan),
        prerequisites=list(_list_prerequisites(plan)),
        command=secret_script.command(target) if secret_script.is_needed(plan) else "",
    )


def _list_prerequisites(plan: ExportPlan) -> Iterator[str]:
    """Yield what the operator must set up in the target for the old names and for TLS."""
    decided = plan.decisions
    if decided.old_names:
        yield f"give {old_names.FILE} to CoreDNS, again after each export"
    certificates = set()
    for app in plan.apps:
        namespace = decided.namespace if decided.gateway_class else app.namespace
        prefix = f"{namespace}/" if namespace else ""
        certificates |= {prefix + decided.certificate_of(site.host) for site in app.reach.virtual_hosts if site.has_tls}
    yield from (f"create the Secret {name} with `kubectl create secret tls`" for name in sorted(certificates))


def _list_secrets(app: PlannedApp, secret_name: Callable[[PlannedApp, str], str]) -> list[SecretReport]:
    """Return a report row for each secret of an app: where to create it, and where its value comes from."""
    return [
        SecretReport(
            secret_name(app, secret.key), secret.content, secret.description, secret_script.value_file(app, secret)
        )
        for secret in app.workload.secrets
    ]


def _select_moving(items: Sequence[ItemReport]) -> list[ItemReport]:
    """Return the items that do not stay on Marathon. The remarks of the others need no action yet."""
    return [item for item in items if item.status != "stays on Marathon"]


def _summarize_causes(items: Sequence[ItemReport]) -> list[CauseReport]:
    """Return each cause with its apps by the state of their remarks, worst first. Apps that stay are left out."""
    ids: dict[str, dict[RemarkState, set[str]]] = {}
    for item in _select_moving(items):
        for remark in item.remarks:
            ids.setdefault(remark.cause, {}).setdefault(remark.state, set()).add(item.id)
    reports = []
    for name in sorted(ids, key=lambda name: (_rank_cause(name), -len(ids[name].get("open", ())), name)):
        cause = CAUSES[name]
        by_state = [sorted(ids[name].get(state, ())) for state in get_args(RemarkState)]
        reports.append(CauseReport(name, cause.title, cause.harm.name.lower().replace("_", " "), *by_state))
    return reports


def _rank_cause(name: str) -> tuple[int, int]:
    """Return the key that sorts the worst cause first."""
    return -CAUSES[name].harm, -CAUSES[name].need


def _build_item_report(
    item: SourceItem, app: PlannedApp | None, secrets: list[SecretReport], accepted: Collection[str]
) -> ItemReport:
    """Return the report of one app or group: its status, remarks and fields. `accepted` has its `accept` entries."""
    ledger = item.root.ledger
    balance = ledger.balance()
    every = dict.fromkeys([*(remark for remarks in ledger.remarks.values() for remark in remarks), *balance.values()])
    remarks = [_build_remark_report(remark, remark.cause.name, accepted) for remark in every if remark.cause]
    remarks.sort(key=lambda remark: (_rank_cause(remark.cause), remark.field))
    fields = [FieldReport(dotted(leaf), _TREATMENTS[one.treatment], one.reason) for leaf, one in balance.items()]
    status: Readiness = "needs a decision" if any(remark.open for remark in remarks) else "ready"
    if app and app.stays:
        status = "stays on Marathon"
    elif ledger.need is Need.REPAIR:
        status = "blocked"
    elif app is None and item.kind != "group":
        status = "skipped"
    file, moves = app.file if app and app.is_written else "", app.moves if app else []
    origin, changes = item.origin.place, app.addresses if app else []
    return ItemReport(item.id or origin, item.kind, status, file, origin, remarks, secrets, moves, fields, changes)


def _build_remark_report(remark: Remark, cause: str, accepted: Collection[str]) -> FieldReport:
    """Return a remark for the report. It is open if it needs action, unless `accepted` may close it and does."""
    field = dotted(remark.location)
    closed_by: Literal["", "cause", "field"] = ""
    if remark.need is Need.REVIEW and cause in accepted:
        closed_by = "cause"
    elif remark.need is Need.REVIEW and field in accepted:
        closed_by = "field"
    is_open = remark.need >= Need.REVIEW and not closed_by
    return FieldReport(field, _TREATMENTS[remark.treatment], remark.reason, remark.hint, is_open, cause, closed_by)
