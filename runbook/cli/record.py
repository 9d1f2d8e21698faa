"""`runbook record`: verify, sign, close and restore records. `reading` has the other commands of the group."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click

from runbook.cli import completion
from runbook.cli.common import DIRECTORY, FILE, close_dead, echo, json_option, print_json, record_path
from runbook.cli.path_types import SIGNING_KEY
from runbook.cli.reading import READING
lazy from runbook._util.forking import compute_in_processes
lazy from runbook._util.paths import upwards
lazy from runbook._util.stdio import print_note
lazy from runbook.records import record as records
lazy from runbook.records import signatures
lazy from runbook.records.closing import close_abandoned, restore_notebooks
lazy from runbook.records.verification import Verification, chain_in, verify
lazy from runbook.run.anchors import AnchorAudit
lazy from runbook.signing.allowed_signers import AllowedSigners
lazy from runbook.site import Site


@click.group()
@click.pass_context
def record(ctx: click.Context) -> None:
    """Read, verify, sign and remove records of rollouts.

    Records of killed rollouts are closed first, with the outcome `died`.
    """
    if ctx.invoked_subcommand != "close":  # that command closes the record itself, with the given reason
        close_dead(upwards("outputs"))


@record.command("verify")
@click.argument("path", type=DIRECTORY, required=False)
@click.option("--signers", type=FILE, help="Require a signature by a key in this allowed signers file.")
@click.option("--authorities", type=FILE, help="Root certificates (PEM) with which timestamps are verified.")
@click.option("--require-signature", is_flag=True, help="Refuse to run without --signers.")
@click.option("--anchors", type=FILE, metavar="SITE", help="Compare with the anchors of SITE (ZooKeeper, system logs).")
@json_option
@click.pass_context
def record_verify(
    ctx: click.Context,
    path: Path | None,
    signers: Path | None,
    authorities: Path | None,
    require_signature: bool,
    anchors: Path | None,
    as_json: bool,
) -> None:
    """Check that records are unmodified, and who signed them.

    Reports files and journal lines that differ. PATH is a record as in `runbook record show`, or a directory whose
    records are all verified.  [default: outputs]
    """
    if require_signature and signers is None:
        raise click.UsageError("--require-signature needs --signers")
    allowed = AllowedSigners.load(signers) if signers else None
    path = record_path(str(path)) if path else upwards("outputs")
    close_dead(path)
    record_directories = records.all_of(path)
    if any((directory / "fleet.json").exists() for directory in (path, *record_directories)):
        raise click.UsageError(f"{path}: fleet runs are verified by `runbook fleet show RUN`")
    if (path / "sites").is_dir():
        echo(f"not verified here: the records of fleet runs; name {path / 'sites' / 'SITE'} for those", err=True)
    chain = chain_in(path) if record_directories else None
    results = [verify(path)] if records.is_record(path) or not record_directories else []
    results += compute_in_processes(partial(verify, chain=chain), record_directories)
    good = all(result.ok for result in results)
    rows = []
    for result in results:
        is_signed, lines = signatures.describe(result, allowed, authorities)
        if signers is not None and not (is_signed and result.closed):
            good = False
            lines = [*lines, f"not accepted: it has no signature by a key in {signers}"]
        if as_json:
            rows.append(_build_verification_data(result, is_signed, lines))
        else:
            _print_verification(result, is_signed, lines)
    anchored = None
    if anchors is not None:
        audit = AnchorAudit.of(Site.load(anchors), path if record_directories else records.parent_of(path))
        good = good and audit.ok
        anchored = {"ok": audit.ok, "notes": list(audit.lines())}
        if not as_json:
            echo("\n".join(audit.lines()))
    if as_json:
        print_json({"ok": good, "records": rows, "anchors": anchored})
    ctx.exit(0 if good else 1)


def _print_verification(result: Verification, is_signed: bool, signatures: Sequence[str]) -> None:
    """Print a record's verdict, then its faults, signatures and notes, and how to close an interrupted one."""
    state = f", {'signed' if is_signed else 'unsigned'}" if result.ok and result.closed else ""
    echo(f"{result.directory}: {result.verdict}{state}")
    for line in (*result.faults, *result.unverified, *signatures, *result.notes):
        echo(f"  {line}")
    if result.interrupted:
        echo(f"  to close it: runbook record close {result.directory}")


def _build_verification_data(result: Verification, is_signed: bool, signatures: Sequence[str]) -> dict[str, object]:
    return {
        "record": result.directory,
        "intact": result.ok,
        "closed": result.closed,
        "signed": is_signed and result.ok and result.closed,
        "faults": [str(fault) for fault in result.faults],
        "unverified": result.unverified,
        "notes": [*signatures, *result.notes],
    }


@record.command("sign")
@click.argument("directory", metavar="RECORD", type=record_path, shell_complete=completion.records)
@click.option(
    "--sign",
    "key",
    type=SIGNING_KEY,
    metavar="KEY",
    help="A key file, agent, or agent:FINGERPRINT.  [default: as in settings]",
)
def record_sign(directory: Path, key: str | None) -> None:
    """Add a signature to the closed record RECORD."""
    echo(f"{directory}: signed with {signatures.add(directory, key, print_note)}")


@record.command("close")
@click.argument("directory", metavar="RECORD", type=record_path, shell_complete=completion.records)
@click.option("--reason", metavar="TEXT", help="Why the rollout ended, for the record.")
def record_close(directory: Path, reason: str | None) -> None:
    """Close RECORD after its rollout was cut off.

    Use it after a full disk, a killed process or a power loss. The record's outcome becomes `died`, with the
    cause. A record that was modified, or is still being written, is refused.
    """
    history = close_abandoned(directory, reason)
    echo(": ".join(filter(None, [f"{directory}: closed: {history.outcome}", history.stopped])))


@record.command("restore-notebooks")
@click.argument("directory", metavar="RECORD", type=record_path, shell_complete=completion.records)
def record_restore_notebooks(directory: Path) -> None:
    """Restore the edited or removed notebooks of RECORD.

    Each gets the bytes with which it was sealed, and its edits are lost. A record with any other modification is
    refused.
    """
    restored = restore_notebooks(directory)
    echo("\n".join(f"{path}: restored" for path in restored) or f"{directory}: no notebook was edited")


for command in READING:
    record.add_command(command)
