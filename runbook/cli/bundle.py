"""`runbook bundle`: make, verify and unpack an archive of software for a closed network."""

import re
import sys
from collections.abc import Sequence
from pathlib import Path

import click

from runbook._util.stdio import VISIBLE
from runbook.cli.backup import backup_option, identity_option
from runbook.cli.common import DIRECTORY, FILE, echo, json_option, print_json, showing_progress
from runbook.cli.path_types import ANY_PATH, SIGNING_KEY
lazy from runbook._util.wording import plural, size
lazy from runbook.operations.bundle.contents import BundleContents, signed_by
lazy from runbook.operations.bundle.making import make
lazy from runbook.operations.bundle.reading import SoftwareBundle
lazy from runbook.records.signatures import signing_with
lazy from runbook.signing.allowed_signers import AllowedSigners
lazy from runbook.store import Backup, Identities, Store
lazy from runbook.store.layout import MARKER

_UNITS = {"k": 10**3, "m": 10**6, "g": 10**9, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30}
_SMALLEST_PART = 10**5
signers_option = click.option(
    "--signers", type=FILE, help="Require a signature by a key in this allowed signers file of ssh-keygen."
)


def _parse_part_size(_context: click.Context, _option: click.Parameter, text: str | None) -> int | None:
    """Return the bytes of a size such as `4.7GB`; None without one. Raises BadParameter, also below 100 kB."""
    if text is None:
        return None
    match = re.fullmatch(r"(\d{1,9}(?:\.\d+)?) ?([kmg]i?)b?", text.lower())
    if not match or (count := int(float(match[1]) * _UNITS[match[2]])) < _SMALLEST_PART:
        raise click.BadParameter(f"{text!r} is not a size of at least 100kB, such as 700MB, 4.7GB or 2GiB")
    return count


def _print_note(text: str) -> None:
    """Print a line above the progress, which replaces `sys.stderr`. With `err=True`, click would write past it."""
    click.echo(text.translate(VISIBLE), file=sys.stderr)


def _find_backup(directory: Path, backup: str | None, identities: Sequence[Path]) -> Backup:
    """Return the named backup, or else the newest with software; then print which newer ones were passed over."""
    store = Store.open(directory, Identities.of(identities))
    chosen = store.find(backup or "last", parts=["software"])
    if backup in (None, "last"):
        for line in store.passed_over(chosen, ["software"]):
            _print_note(line)
    return chosen


def _warn_of_missing_items(contents: BundleContents) -> None:
    for item, reason in contents.lacks.items():
        echo(f"warning: the bundle lacks {item}: {reason}", err=True)


def _build_json_data(contents: BundleContents, signature: str) -> dict[str, object]:
    return {
        "bundle": contents.id,
        "backup": contents.backup,
        "files": len(contents.files),
        "lacks": contents.lacks,
        "signature": signature,
    }


@click.group()
def bundle() -> None:
    """Take the software of a backup into a closed network."""


@bundle.command("make")
@click.argument("backups", type=DIRECTORY)
@click.option("--to", "path", type=FILE, required=True, help="The archive to write.")
@backup_option
@identity_option
@click.option("--since", type=ANY_PATH, metavar="OLD", help="Leave out the files of this earlier bundle.")
@click.option(
    "--part-size", metavar="SIZE", callback=_parse_part_size, help="Write parts of at most this size, such as 4GB."
)
@click.option("--wheels", type=DIRECTORY, help="Take these wheels, instead of downloading the locked ones.")
@click.option("--no-wheels", is_flag=True, help="Leave out the runbook itself.")
@click.option("--no-repository", is_flag=True, help="Leave out yum's metadata, which a rollout does not need.")
@click.option(
    "--sign",
    "key",
    type=SIGNING_KEY,
    metavar="KEY",
    help="The private SSH key that signs.  [default: that of the settings]",
)
@json_option
def bundle_make(
    backups: Path,
    path: Path,
    backup: str | None,
    identities: tuple[Path, ...],
    since: Path | None,
    part_size: int | None,
    wheels: Path | None,
    no_wheels: bool,
    no_repository: bool,
    key: str | None,
    as_json: bool,
) -> None:
    """Write a bundle from a backup in the directory BACKUPS.

    It has the packages with a yum repository, ZooKeeper, the images, the parameters, the notebooks, and the wheels of
    the runbook. It has no data, and is not encrypted.
    """
    if wheels and no_wheels:
        raise click.UsageError("--wheels and --no-wheels exclude each other")
    with signing_with(key), showing_progress():
        contents, parts = make(
            _find_backup(backups, backup, identities),
            path,
            wheels=wheels or not no_wheels,
            repository=not no_repository,
            since=SoftwareBundle.open(since).contents if since else None,
            part_size=part_size,
            note=_print_note,
        )
    _warn_of_missing_items(contents)
    signature = signed_by(SoftwareBundle.open(path).envelope, None)
    if as_json:
        print_json(
            {**_build_json_data(contents, signature), "parts": {str(part): part.stat().st_size for part in parts}}
        )
        return
    for part in parts:
        echo(f"{part}  {size(part.stat().st_size)}")
    earlier = f", of which {sum(file.earlier for file in contents.files.values())} are left out" if since else ""
    echo(
        f"bundle {contents.id} of backup {contents.backup}: {plural(len(contents.files), 'file')}{earlier}; {signature}"
    )


@bundle.command("verify")
@click.argument("path", metavar="BUNDLE", type=ANY_PATH)
@click.option(
    "--with", "earlier", type=ANY_PATH, metavar="OLD", multiple=True, help="A bundle that `--since` built on."
)
@signers_option
@json_option
@click.pass_context
def bundle_verify(
    ctx: click.Context, path: Path, earlier: tuple[Path, ...], signers: Path | None, as_json: bool
) -> None:
    """Check every file of a bundle, and name what is missing or damaged.

    BUNDLE and OLD are archives, one of their parts, or directories into which they were unpacked.
    """
    opened = SoftwareBundle.open(path)
    signature = signed_by(opened.envelope, AllowedSigners.load(signers) if signers else None)
    with showing_progress():
        faults = opened.faults(digest for old in earlier for digest in SoftwareBundle.open(old).digests())
    _warn_of_missing_items(opened.contents)
    if as_json:
        print_json({"ok": not faults, **_build_json_data(opened.contents, signature), "faults": faults})
    else:
        for name, text in faults.items():
            echo(f"{name}: {text}")
        result = plural(len(faults), "fault") if faults else "intact"
        echo(f"bundle {opened.contents.id}: {plural(len(opened.contents.files), 'file')}, {result}; {signature}")
    ctx.exit(1 if faults else 0)


@bundle.command("unpack")
@click.argument("source", type=ANY_PATH)
@click.option("--to", "target", type=DIRECTORY, required=True, help="The directory to write.")
@backup_option
@identity_option
@signers_option
@json_option
def bundle_unpack(
    source: Path, target: Path, backup: str | None, identities: tuple[Path, ...], signers: Path | None, as_json: bool
) -> None:
    """Verify a bundle and unpack it, for the parameter `software`.

    SOURCE is a bundle, or a directory of backups, from which software and parameters are taken. Unpack a bundle of
    `--since` into the directory of the earlier one.
    """
    is_store = (source / MARKER).exists()
    if not is_store and (backup or identities):
        raise click.UsageError("--backup and --identity apply only to a directory of backups")
    with showing_progress():
        opened = (
            SoftwareBundle.of(_find_backup(source, backup, identities)) if is_store else SoftwareBundle.open(source)
        )
        signature = signed_by(opened.envelope, AllowedSigners.load(signers) if signers else None)
        written = opened.unpack(target)
    _warn_of_missing_items(opened.contents)
    software = target.absolute() / "software"
    if as_json:
        print_json({**_build_json_data(opened.contents, signature), "written": written, "software": software})
        return
    echo(f"{plural(written, 'new file')} from backup {opened.contents.backup}; {signature}")
    echo(f"add to the parameter file:\nsoftware: {software}")
