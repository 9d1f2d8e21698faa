"""`runbook backup list`, and how the commands describe a backup."""

from collections.abc import Mapping, Sequence
from pathlib import Path

import click
lazy import msgspec
lazy import pandas as pd

from runbook._util.wording import plural, size
from runbook.cli.common import FILE, echo, json_option, names_option, print_json, print_table
from runbook.cli.stores import backups_in, open_store, store_argument
from runbook.errors import BackupError
lazy from runbook.operations.backup.database.row_counts import row_counts
lazy from runbook.operations.backup.moments import printed_end
lazy from runbook.site.arguments import names_in
lazy from runbook.store import Backup, Store
lazy from runbook.store.proofs import list_provable, proofs_of
lazy from runbook.views.tables import Table


def state_of(item: Backup) -> str:
    """Return a backup's state in words: `complete`, or what it lacks and how it relates to a restore."""
    manifest = item.manifest
    states = ["dated in the future"] if manifest.is_future else []
    if manifest.during_restore:
        earlier = f"the earlier state is in {manifest.during_restore}"
        states.append(f"taken during an unfinished restore ({earlier})")
    elif manifest.before_restore:
        states.append(f"before the restore of {manifest.before_restore}")
    if manifest.failures:
        states.append(f"partial: without {', '.join(manifest.failures)}")
    if incomplete := [part for part in manifest.shortcomings if part not in manifest.failures]:
        states.append(f"partial: {', '.join(incomplete)} not whole")
    return "; ".join(states) or "complete"


def _describe_proofs(item: Backup) -> str:
    """Return the results of the proofs (restore tests), each with its parts: `proved 2016-05-01: database, znodes`."""
    parts: dict[str, list[str]] = {}
    for part, proof in sorted(proofs_of(item).items()):
        parts.setdefault(str(proof), []).append(part)
    return "; ".join(f"{result}: {', '.join(own)}" for result, own in parts.items())


def _describe_proofs_and_gaps(item: Backup) -> str:
    """Return the results of the proofs, and the parts that could have one and have none."""
    texts = [_describe_proofs(item)]
    if unproved := sorted(list_provable(item.manifest) - proofs_of(item).keys()):
        texts.append(f"not proved yet: {', '.join(unproved)}")
    return "; ".join(filter(None, texts)) or "none for these parts"


def _list_whole_parts(item: Backup) -> list[str]:
    return [part for part in item.manifest.parts if item.manifest.health(part).is_whole]


def print_parts(item: Backup) -> None:
    """Print, indented, a backup's whole parts, what the others lack, and the results of its restore tests."""
    if whole := _list_whole_parts(item):
        echo(f"  whole: {', '.join(whole)}")
    for part, shortcoming in item.manifest.shortcomings.items():
        echo(f"  {part}: {shortcoming}")
    if proofs := _describe_proofs(item):
        echo(f"  {proofs}")


def data_of(item: Backup) -> dict[str, object]:
    """Return a backup as `--json` prints it."""
    manifest = item.manifest
    return {
        "backup": item.id,
        "started": manifest.started.isoformat(),
        "complete": manifest.complete,
        "state": state_of(item),
        "whole_parts": _list_whole_parts(item),
        "shortcomings": manifest.shortcomings,
        "bytes": manifest.size,
        "encrypted": bool(manifest.recipients),
        "proofs": msgspec.to_builtins(proofs_of(item)),
    }


def messages_of(errors: Mapping[str, BackupError]) -> dict[str, str]:
    return {name: error.message for name, error in errors.items()}


@click.command("list")
@store_argument
@names_option("--tables", as_text=True, help="Show how many rows each backup has of these tables: DATABASE.TABLE.")
@click.option(
    "--identity",
    "identities",
    type=FILE,
    multiple=True,
    help="With --tables: a private key, for backups whose manifests have no row counts.",
)
@json_option
def backup_list(directory: Path, as_json: bool, tables: str | None = None, identities: Sequence[Path] = ()) -> None:
    """List the backups in DIR, or those of SITE, the oldest first. Needs no key."""
    if identities and tables is None:
        raise click.UsageError("--identity needs --tables")
    if tables is not None:
        _list_rows(*backups_in(open_store(directory, identities)), tables, as_json=as_json)
        return
    readable, damaged = backups_in(Store.open(directory))
    if as_json:
        print_json({"backups": [data_of(item) for item in readable], "errors": messages_of(damaged)})
        return
    rows = [
        (
            item.id,
            state_of(item),
            ", ".join(_list_whole_parts(item)),
            size(item.manifest.size),
            "yes" if item.manifest.recipients else "no",
            _describe_proofs_and_gaps(item),
        )
        for item in readable
    ]
    frame = pd.DataFrame(rows, columns=["backup", "state", "whole parts", "size", "encrypted", "restore"])
    print_table(Table(frame, plural(len(rows), "backup")))
    for error in damaged.values():
        echo(error.message, err=True)


def _list_rows(backups: Sequence[Backup], damaged: Mapping[str, BackupError], tables: str, *, as_json: bool) -> None:
    """Print the row counts of the backups that have the part `database`, or should have it."""
    names = names_in(tables)
    if not names or not all("." in name for name in names):
        raise click.BadParameter(f"expected DATABASE.TABLE, got {tables!r}", param_hint="--tables")
    listed = [item for item in backups if "database" in item.manifest.attempted]
    counts = row_counts(listed, names)
    if as_json:
        data = [{**data_of(item), "rows": counts[item.id]} for item in listed]
        print_json({"backups": data, "errors": messages_of(damaged)})
        return
    rows = []
    for item in listed:
        ended = f"{printed_end(item).astimezone():%Y-%m-%d %H:%M:%S %Z}"
        cells = (f"{count:,}" if isinstance(count, int) else count for count in counts[item.id].values())
        rows.append((item.id, ended, *cells, state_of(item)))
    frame = pd.DataFrame(rows, columns=["backup", "ended", *names, "state"])
    print_table(Table(frame, f"rows in {plural(len(rows), 'backup')}"))
    for error in damaged.values():
        echo(error.message, err=True)
