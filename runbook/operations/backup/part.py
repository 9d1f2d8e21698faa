"""A part of a backup: one kind of thing that is saved, such as the apps or the database.

The operations run the parts. They take the lock, check the backup, ask at the gates, save what is overwritten, call
`begin_change` and record the results, so a part does none of this.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.operations.backup.exclusions import is_excluded
from runbook.operations.backup.selection import BackupSelection
from runbook.store import Backup, BackupManifest, BackupWriter
from runbook.store.attempts import ItemChange
from runbook.store.directory import StoreDirectory


@dataclass(frozen=True)
class Difference:
    """One thing that a restore would change: a row of its results. `host` may be a service, such as `marathon`.

    subject: the item, named as in `Part.save`.
    overwrites: whether something is lost by the change, which must be saved first.
    waits: its row does not count as a change: the restore only waits for it, or a step records the change itself.
    unreadable: what is overwritten cannot be saved first, such as a corrupt table. The restore asks at a gate.
    obstacle: why this item cannot be restored, and what to do. It fails alone, and `restore` leaves it as it is.
    drops: the item is removed, and nothing takes its place.
    only_rows: a table differs in nothing but its rows. is_leftover: it is working data of an interrupted restore.
    values, machines: for the record, the values of an item without a `diff`, and the hosts of an app's tasks.
    """

    host: str
    subject: str
    summary: str
    diff: str = ""
    overwrites: bool = True
    waits: bool = False
    unreadable: bool = False
    obstacle: str = ""
    drops: bool = False
    only_rows: bool = field(default=False, compare=False, repr=False)
    is_leftover: bool = field(default=False, compare=False, repr=False)
    values: str = field(default="", compare=False, repr=False)
    machines: tuple[str, ...] = field(default=(), compare=False, repr=False)


@dataclass(frozen=True)
class RestorePlan:
    """What the restore of a part would do now. Subclass it to pass more to `restore`.

    `requests` name all that would be destroyed. Their text must stay the same while the consequences do, and must not
    depend on whether an earlier part is restored yet. `notes`: what the operator should know, such as what is left.
    """

    differences: tuple[Difference, ...] = ()
    requests: tuple[GateRequest, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def feasible(self) -> list[Difference]:
        return [item for item in self.differences if not item.obstacle]


@dataclass(frozen=True)
class Clearance:
    """What the run does for a part whose clients go on writing after the plan. All raise what the run does.

    renew: returns a new plan that is approved and saved, and whose conditions hold. It may wait for an answer.
    save: saves again what a plan overwrites, in place of the part's earlier copies. It asks nothing.
    report: notes what is done to items. Report `UNKNOWN` before a change, and make none if that raises.
    leave: notes the SQL statements that remove the part's working data, should the run die from now on.
    """

    renew: Callable[[], RestorePlan]
    save: Callable[[RestorePlan], None]
    report: Callable[[Mapping[str, ItemChange]], None] = lambda changes: None
    leave: Callable[[Sequence[str]], None] = lambda statements: None


class Part(ABC):
    """Something that is saved. The names of its entries begin with `name` and a slash.

    One bad item, such as a table, fails alone. Methods raise a RunbookError if they cannot work on the part at all.
    """

    name: ClassVar[str]
    companions: Collection[str] | None = None
    """The names of all parts of the backup that is being made; None for all. The run sets it."""

    def __init__(self, hosts: Hosts, selection: BackupSelection) -> None:
        self.hosts = hosts
        self.site = hosts.site
        self.selection = selection

    def applies(self) -> bool:
        """Return whether the site has such a thing, from the parameters and the selection alone."""
        return True

    def is_due(self) -> bool:
        """Return whether a backup without options saves it."""
        return self.is_present() and not is_excluded(self.site, self.name)

    def is_present(self) -> bool:
        """Return whether a backup can save it. Unlike with `applies`, a restore need not find it in each backup."""
        return self.applies()

    def preview_for(self, store: StoreDirectory) -> str:
        """Like `preview`, with the room that it needs in a store, if that is known. The store need not exist yet."""
        return self.preview()

    @abstractmethod
    def preview(self) -> str:
        """Describe in one line what `save` would save now, such as `12 apps`. Changes nothing."""

    @abstractmethod
    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the entries of what is selected, and return a summary for the manifest, which is not encrypted.

        An item is named by its kind and its name: `table shop.orders`, `image shop/web:1`, `app /shop/web`.

        text: a line like that of `preview`.
        holds: the items that were saved, sorted.
        empty: those of them without content, such as a table without rows. Optional.
        lacks: for each item that should have been saved and was not, the reason. The part is then not whole. Optional.
        unfinished: true if an interrupted restore has left half of a state. The part is then not whole. Optional.

        What no backup can save is named in `writer.uncovered`.
        """

    @classmethod
    def can_prove(cls, manifest: BackupManifest) -> bool:
        """Return whether a backup has this part, with something that `prove` checks."""
        return cls.prove is not Part.prove and cls.name in manifest.parts

    def prove(self, backup: Backup) -> CheckOutcome | None:
        """Load the part into a scratch server, compare, and remove the server. None if the part has no such proof.

        An outcome that does not hold means that the copy differs, or does not load. Raises a RunbookError if the proof
        could not be tried, in which case the backup may still be good.
        """
        return None


class RestorablePart(Part):
    """A part that `restore` writes back to the cluster."""

    on_request: ClassVar[bool] = False
    """Whether it is restored only if the selection names it."""
    is_in_use: ClassVar[bool] = False
    """Whether the diff of a `Difference` changes with ordinary work. A reviewed plan must then only list the item."""
    summarizes_state: ClassVar[bool] = False
    """Whether the summary of a `Difference` is what was found (`missing`) instead of what is done (`create`)."""
    accumulates_copies: ClassVar[bool] = False
    """Whether `save_overwritten` also saves what earlier plans of the run overwrite, so its last copy suffices."""
    reports_changes: ClassVar[bool] = False
    """Whether `restore_in_use` reports each change to its `Clearance`, so that all other items are unchanged."""
    coming: frozenset[str] = frozenset()
    """The items that earlier parts of the run have yet to restore. The run sets it before each comparison."""

    def needs(self, backup: Backup) -> list[str]:
        """Return the entries that the restore reads. Raises BackupError if the backup lacks something selected."""
        return backup.names(f"{self.name}/")

    @abstractmethod
    def plan(self, backup: Backup) -> RestorePlan:
        """Compare what is selected with the backup. Changes nothing. Called again after each gate."""

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        """Return the claims that must hold for `restore`. They change nothing, and do not depend on earlier parts.

        They are evaluated in a plan, before the first change of any part, and again just before `restore`.
        """
        return ()

    def half_restored(self, backup: Backup) -> Sequence[str]:
        """Return the items that an interrupted restore has left in half of a state, as the cluster itself shows it."""
        return ()

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        """Like `save`, but it need only save what `plan` overwrites, so that a restore of it undoes the plan."""
        return self.save(writer)

    @abstractmethod
    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str] | None:
        """Carry out a plan that is current, approved and has differences. After a failure, a rerun must continue.

        Return the reason for each item that failed alone, by its subject; later parts are then still restored.
        Raises a RunbookError if they must not be.
        """

    def restore_in_use(self, backup: Backup, plan: RestorePlan, clearance: Clearance) -> Mapping[str, str] | None:
        """Like `restore`, which it calls by default. For a part that finds out under its own locks what has changed."""
        return self.restore(backup, plan)

    def compare(self, backup: Backup) -> Sequence[Difference]:
        """Return the differences from the backup.

        Called in mode `verify`, and after a restore, which fails if any remain.
        """
        return self.plan(backup).differences

    def check_working(self, backup: Backup, restored: Collection[str]) -> None:
        """Raise CheckFailed if something is as in the backup, but does not work. Called at the end of an apply.

        `restored`: the subjects that this run has changed.
        """
