"""Add what timers need to an adopted site, on request: backups, a notification, and secrets in files."""

import os
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyrage

from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import COMMAND_LINE, ParameterError, RunbookError, SecretError
from runbook.hosts.facts.files import text_of
from runbook.operations.adopt.draft import Draft, Section
from runbook.run.workspace import private, timers
from runbook.secrets import Place, SecretReference, located_references, register
from runbook.services.mysql.steps import data_host, secrets_directory
from runbook.site import Site
from runbook.site.mysql_definition import PASSWORD, ROOT_PASSWORD
from runbook.store import Store
from runbook.views.findings import Finding, Severity

KEY = "backup.key"
"""The name of the backups' key in the private directory."""
KEEP = {"daily": 7, "weekly": 4, "monthly": 12}
"""Without `within`, a backup by hand after an accident would displace that day's backup from before it."""
_MYSQL_LOGINS: dict[Place, str] = {("mysql", "password"): PASSWORD, ("mysql", "root_password"): ROOT_PASSWORD}


@dataclass
class PrivateFiles:
    """The `contents` of the files to create, the `fields` whose secrets are in files, and why others are not."""

    contents: dict[Path, str] = field(default_factory=dict, repr=False)
    fields: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)


@dataclass(frozen=True)
class NightlyOptions:
    """The options `--backups`, `--notify` and `--copy-secrets`.

    `ask` gets the name of a parameter, and returns its secret, or an empty text to leave its reference as it is.
    """

    store: Path | None = None
    notify: str | None = None
    copy_secrets: bool = False
    ask: Callable[[str], str] | None = None

    def check(self, path: Path) -> None:
        """Raise RunbookError if an option cannot work for the parameter file `path`. Asks no host, writes nothing."""
        if self.notify is not None and (objection := timers.objection_to_notify(self.notify, Path())):
            raise ParameterError.of(COMMAND_LINE, "--notify", *objection)
        if self.store or self.copy_secrets:
            private.require_private(private.directory_of(path))
        if self.store:
            key_file = private.directory_of(path) / KEY
            if key_file.resolve().is_relative_to(self.store.resolve()):
                message = f"{self.store} would contain the key of its backups"
                raise ParameterError.of(COMMAND_LINE, "--backups", message, "name a separate directory for the backups")
            Store.require_usable(self.store)
            _read_existing_key(key_file)

    def add_to(self, draft: Draft, site: Site, unasked: Collection[str]) -> PrivateFiles:
        """Add the options to the draft of `site`. Return the private files to create; existing ones are reused.

        `unasked`: parameters whose secrets would come too late, because reading the cluster needed them.
        Raises RunbookError if an existing file is unusable, or has another secret.
        """
        files, directory = PrivateFiles(), private.directory_of(site.file)
        if self.notify:
            draft.data["notify"] = self.notify
        if self.store:
            key = _read_existing_key(directory / KEY)
            if key is None:
                key = pyrage.x25519.Identity.generate()
                files.contents[directory / KEY] = f"# public key: {key.to_public()}\n{key}\n"
            draft.data["backups"] = {
                "store": os.path.abspath(self.store),
                "recipients": [str(key.to_public())],
                "identity": f"./{directory.name}/{KEY}",
                "keep": dict(KEEP),
            }
        if self.copy_secrets:
            self._copy_secrets(draft, site, unasked, files)
        return files

    def _copy_secrets(self, draft: Draft, site: Site, unasked: Collection[str], files: PrivateFiles) -> None:
        """Point the draft's secret references to private files, and add the contents of new files to `files`.

        The value comes from the cluster, this machine, the existing file or `ask`. Writes nothing. Raises RunbookError
        if an existing file has another value.
        """
        directory = private.directory_of(site.file)
        for place, reference, parent, key in _find_non_file_references(draft.data, site):
            name = site.problem(place, "", "").field
            if name in unasked:
                continue
            path = directory / re.sub(r"\W", "_", reference.target)
            stored = ""
            if os.path.lexists(path):
                stored = SecretReference(f"file:{path}").resolve().reveal()
            try:
                from_cluster = draft.secrets.get(reference) or _read_mysql_password_file(site, place)
                if from_cluster and stored and place in _MYSQL_LOGINS:
                    # `ALTER USER` leaves the cluster's copy behind, and this one may be corrected.
                    from_cluster = stored
                value = from_cluster or _read_local_secret(reference) or stored
                if not value and self.ask:
                    value = self.ask(name)
                if not value:
                    continue  # reported like any secret that is not on this machine
                _require_storable(value)
            except RunbookError as error:
                evidence, hint = f"{name}: {error.message}", error.hint or ""
                files.findings.append(Finding("", "a secret was not copied", evidence, hint, Severity.WARNING))
                continue
            if not stored:
                files.contents[path] = f"{value}\n"
            elif stored != value:
                raise RunbookError(
                    f"{path}: the secret in this file differs from the current value of {name}",
                    "move this file away, then repeat this command",
                )
            parent[key] = f"file:./{directory.name}/{path.name}"
            draft.notes.pop(place, None)
            files.fields.append(name)


def _read_existing_key(path: Path) -> Any:
    """Return the key of an earlier adoption, which its backups need; None if there is none. Raises RunbookError."""
    if not os.path.lexists(path):
        return None
    try:
        (line,) = re.findall(r"(?m)^AGE-SECRET-KEY-\w+", path.read_text(encoding="utf-8"))
        return pyrage.x25519.Identity.from_str(line)
    except OSError, ValueError, pyrage.IdentityError:
        hint = "move it away, and keep it: earlier backups may need it"
        raise RunbookError(f"{path}: cannot be read, or does not contain exactly one age key", hint) from None


def _find_non_file_references(data: Section, site: Site) -> Iterator[tuple[Place, SecretReference, Any, str | int]]:
    """Yield (place, reference, parent, key) for each secret reference that names no file. `parent[key]` holds it."""
    for place, reference in located_references(site.model_dump()):
        if reference.kind == "file":
            continue
        parent: Any = data
        try:
            for part in place[:-1]:
                parent = parent[part]
            written = parent[place[-1]]
        except LookupError:  # a default, or inherited by a host
            continue
        if isinstance(written, dict):
            yield place, reference, written, "secret"
        else:
            yield place, reference, parent, place[-1]


def _read_mysql_password_file(site: Site, place: Place) -> str:
    """Return a password of MySQL from the file that chapter 6 has written, or an empty text. Raises RunbookError."""
    if place not in _MYSQL_LOGINS or not site.improvements.mysql_password_files:
        return ""
    with Hosts.of(site, mode=Mode.VERIFY) as hosts:
        text = text_of(hosts.reading(data_host(site).name), f"{secrets_directory(site)}/{_MYSQL_LOGINS[place]}")
    return (text or "").rstrip("\n")


def _read_local_secret(reference: SecretReference) -> str:
    """Return the secret that this machine has; empty if its variable is not set. Raises SecretError."""
    if reference.kind == "env":
        return os.environ.get(reference.target, "")
    return reference.resolve().reveal()


def _require_storable(value: str) -> None:
    """Raise SecretError unless a `file:` reference would return this value."""
    register(value)
    if value != value.strip() or not value.isprintable():
        message = "the secret has an invisible character, or a blank at one end"
        raise SecretError(message, "keep its reference in the parameters, which needs no file; or change the secret")
