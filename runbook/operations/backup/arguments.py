"""The arguments that the operations on backups share, and the search for the backup that they name."""

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, NoReturn

from pydantic import AfterValidator, PlainValidator, ValidationInfo

from runbook._util.wording import first
from runbook.engine.choices import BACKUP, Choices
from runbook.errors import BackupError, ParameterError, SigningError
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.places.place import CONTAINER, FRAMEWORK, VOLUME
from runbook.services.marathon.normal_form import app_id
from runbook.signing.allowed_signers import AllowedSigners
from runbook.site import Site
from runbook.site.arguments import (
    NOTEBOOK,
    InputFile,
    KeyFiles,
    Metavar,
    OperationArguments,
    RequiredStore,
    backup_defaults,
    names_in,
)
from runbook.site.errors import did_you_mean
from runbook.site.values import refusal
from runbook.store import Backup, Identities, Store
from runbook.store.choosing import WantedItems
from runbook.store.sizes import name_measured

_SELECTORS = {
    "apps": ("apps", ("app",)),
    "images": ("registry", ("image",)),
    "hosts": ("configuration", ("host",)),
    "data": ("data", ("data of",)),
    "databases": ("database", ("database",)),
    "tables": ("database", ("table", "view")),
}
"""For each argument that selects items: their part and their kinds."""


def _parse_part_names(value: object) -> tuple[str, ...]:
    known = [part.name for part in PARTS]
    if unknown := [name for name in names_in(value) if name not in known]:
        raise refusal(f"a backup has no part {', '.join(unknown)}", f"its parts are {', '.join(known)}")
    return names_in(value)


def _parse_owners(value: object) -> tuple[str, ...]:
    """Return the ids of apps, and as they are the names of other owners of data, such as `container:postgres`."""
    names = (name if name.startswith((CONTAINER, FRAMEWORK, VOLUME)) else app_id(name) for name in names_in(value))
    return tuple(dict.fromkeys(names))


def _fill_default_identity(given: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
    """Return the `given` key files; without any, the site's `backups.identity`, if that is set."""
    identity = backup_defaults(info).identity
    if given or identity is None:
        return given
    return (str(identity),)


PartNames = Annotated[tuple[str, ...], PlainValidator(_parse_part_names), Metavar("PARTS")]
AppIds = Annotated[tuple[str, ...], PlainValidator(_parse_owners), Metavar("APPS")]


def refuse(argument: str, message: str, hint: str) -> NoReturn:
    raise ParameterError.of(NOTEBOOK, argument, message, hint)


@contextmanager
def about(argument: str) -> Iterator[None]:
    """Report an error of a store or a key as a problem with an argument."""
    try:
        yield
    except (BackupError, SigningError) as error:
        refuse(argument, error.message, error.hint or "")


class BackupSource(OperationArguments):
    """The arguments that name a backup to read."""

    directory: RequiredStore = ""
    """The directory of the backups; by default, `backups.store` of the site."""
    backup: str = "last"
    """The beginning of a backup's name, or `last`: the newest one in which the wanted parts are whole."""
    identities: Annotated[KeyFiles, AfterValidator(_fill_default_identity)] = ()
    """Files with private keys, one of which decrypts the backup; by default, `backups.identity` of the site."""
    signers: InputFile = ""
    """An allowed signers file of ssh-keygen. With it, a backup is refused unless one of these keys signed it."""
    of_site: str = ""
    """The name of the site that was backed up, if it is not that of this one."""

    def store(self) -> Store:
        """Return the store with its keys. Raises ParameterError."""
        with about("identities"):
            identities = Identities.of(self.identities)
        with about("directory"):
            return Store.open(Path(self.directory).expanduser(), identities)

    def find(
        self,
        site: Site,
        parts: Collection[str] = (),
        selection: BackupSelection | None = None,
        choices: Choices | None = None,
    ) -> Backup:
        """Return the backup that `choices` have fixed, or else the one that the arguments name.

        Raises ParameterError if it is missing or foreign, or if key or signature do not fit.
        """
        store = self.store()
        reference = self._choose_reference(store, choices or Choices())
        with about("backup"):
            wanted = build_item_filters(store, self.of_site or site.name, selection or BackupSelection())
            try:
                backup = store.find(reference, self.of_site or site.name, parts, wanted)
            except BackupError:
                readable, damaged = store.backups()
                if reference == "last" and not damaged:
                    _refuse_other_sites(readable, self.of_site or site.name, site)
                    _refuse_unknown_items(self.history(site), selection or BackupSelection())
                raise
        if (origin := backup.manifest.site) != (self.of_site or site.name):
            hint = f"if it is meant for {site.name}, name its site: --of-site {origin}"
            refuse("backup", f"{backup.id} is a backup of the site {origin}", hint)
        if self.signers:
            with about("signers"):
                backup.signer(AllowedSigners.load(Path(self.signers).expanduser()))
        with about("identities"):
            backup.require([])
        return backup

    def _choose_reference(self, store: Store, choices: Choices) -> str:
        """Return the backup name that `choices` have fixed, or else the argument `backup`. Raises ParameterError."""
        fixed = choices.fixed.get(BACKUP)
        if fixed is None:
            if choices.plan and self.backup == "last":
                message = f"{choices.origin} does not record which backup was the last one"
                refuse("backup", message, "make a new plan, review it, and apply that")
            return self.backup
        if fixed not in store.ids():
            message = f"{choices.origin} chose the backup {fixed}, which is not in {store.root}"
            refuse("backup", message, "return that backup to the store; or make a new plan, review it, and apply that")
        return fixed

    def history(self, site: Site) -> list[Backup]:
        """Return the readable backups among which `last` is chosen, the oldest first. Raises ParameterError."""
        readable, _ = self.store().backups()
        return [backup for backup in readable if backup.manifest.site == (self.of_site or site.name)]

    def passed_over(
        self, backup: Backup, parts: Collection[str], selection: BackupSelection | None = None
    ) -> list[str]:
        """Return a line for each newer backup with one of `parts` that was not taken as `last`.

        Warnings follow if an earlier backup has more of the selected items.
        """
        if self.backup != "last":
            return []
        store = self.store()
        return store.passed_over(
            backup, parts, build_item_filters(store, backup.manifest.site, selection or BackupSelection())
        )


def build_item_filters(store: Store, site: str, selection: BackupSelection) -> WantedItems:
    """Return, by part, a test for the items that `last` must have. A selected app selects its data directories."""
    if selection.data:
        saved = (backup.entry(name).facts for backup in store.readable(site) for name in backup.names("data/"))
        directories = {
            f"{facts['host']}:{facts['path']}" for facts in saved if set(facts["apps"]) & set(selection.data)
        }
        measured = (name_measured(f"data {name}").removeprefix("data ") for name in directories)
        selection = replace(selection, data=(*selection.data, *directories, *measured))
    return {part: partial(selection.selects, part) for part in selection.within}


def _refuse_other_sites(backups: Sequence[Backup], origin: str, site: Site) -> None:
    """Raise ParameterError if there are backups, but none of the site `origin`."""
    names = sorted({backup.manifest.site for backup in backups})
    if names and origin not in names:
        options = " or ".join(f"--of-site {name}" for name in names[:5])
        message = f"no complete backup of {origin}: the directory has only backups of {first(names, 5)}"
        refuse("backup", message, f"if they are meant for {site.name}, name their site: {options}")


def _refuse_unknown_items(backups: Sequence[Backup], selection: BackupSelection) -> None:
    """Raise ParameterError if a selected app, image, host, database or table is in none of the backups."""
    for argument, (part, kinds) in _SELECTORS.items():
        healths = [backup.manifest.health(part) for backup in backups if part in backup.manifest.parts]
        if not healths or any(health.unlisted for health in healths):
            continue
        items = (item.partition(" ") for health in healths for item in health.holds)
        known = {name for kind, _, name in items if kind in kinds}
        if argument == "images":
            known |= {re.split("[:@]", name)[0] for name in known}
        if argument == "data":
            known = {name for backup in backups for name in backup.manifest.data_apps}
        if unknown := [name for name in getattr(selection, argument) if name not in known]:
            hint = did_you_mean(unknown[0], known) or f"the backups hold {first(sorted(known), 10) or 'none'}"
            refuse(argument, f"no backup holds the {kinds[0]} {', '.join(unknown)}", hint)
