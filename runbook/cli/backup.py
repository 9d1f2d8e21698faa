"""`runbook backup`: make, verify and extract backups."""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from runbook._util.wording import plural
from runbook.cli.backup_listing import backup_list, data_of, messages_of, print_parts, state_of
from runbook.cli.backup_pruning import backup_prune
from runbook.cli.common import (
    DIRECTORY,
    FILE,
    combined,
    echo,
    flag_of,
    names_option,
    print_json,
    showing_progress,
    site_argument,
)
from runbook.cli.operate import parameters_of
from runbook.cli.path_types import STORE
from runbook.cli.running import Invocation, given_options, record_options
from runbook.cli.stores import backups_in, open_store, optional_store_argument, site_name, store_argument
from runbook.errors import COMMAND_LINE, BackupError, ParameterError, Problem
lazy from runbook import chapters
lazy from runbook._util.paths import upwards
lazy from runbook.operations.backup.software.hollow import UncountedPackages
lazy from runbook.run.rollout.server import provide_server
lazy from runbook.signing.allowed_signers import AllowedSigners
lazy from runbook.site.arguments import NOTEBOOK
lazy from runbook.store.extraction import extract
lazy from runbook.store.proofs import refuted

backup_option = click.option(
    "--backup", metavar="NAME", help="The beginning of a backup's name.  [default: the newest with the parts whole]"
)
identity_option = click.option(
    "--identity", "identities", type=FILE, multiple=True, help="A private key of age or SSH that decrypts the backup."
)
signers_option = click.option(
    "--signers", type=FILE, help="Refuse a backup that no key in this allowed signers file of ssh-keygen has signed."
)
directory_option = click.option(
    "--directory", type=STORE, help="The directory of the backups.  [default: backups.store of SITE]"
)
of_site_option = click.option("--of-site", metavar="NAME", help="The site that was backed up, if it has another name.")
without_option = names_option("--without", metavar="PARTS", help="Leave out these parts.")
saving_options = combined(
    click.option(
        "--recipient",
        "recipients",
        metavar="KEY",
        multiple=True,
        help="Encrypt to this public key of age or SSH, or to those in this file; may be repeated.",
    ),
    click.option("--unencrypted", is_flag=True, help="Do not encrypt the backup, although it contains secrets."),
    names_option("--only", metavar="PARTS", help="Save only these parts, for instance apps,database."),
    without_option,
    names_option(
        "--data", metavar="APPS", help="Save the data of these apps even if it is excluded; with --only, no other."
    ),
    click.option("--lock-tables", is_flag=True, help="Let writers wait during the dump: for tables other than InnoDB."),
)


def texts_of(ctx: click.Context, operation: str) -> dict[str, str]:
    """Return the options on the command line that are arguments of an operation, as its `-p` would have them."""

    def format_value(option: str, value: object) -> str:
        """Return an option's value as text, with a path made absolute. Raises UsageError if it is empty."""
        if not str(value).strip(", "):  # an empty variable must not select everything
            raise click.UsageError(f"--{option.replace('_', '-')} is empty")
        if isinstance(value, tuple):
            items = [format_value(option, item) for item in value]
            if any("," in item and os.path.isfile(item) for item in items):
                return json.dumps(items, ensure_ascii=False)
            return ",".join(items)
        return str(value.absolute() if isinstance(value, Path) else value)

    own = sorted(ctx.params.keys() & _list_argument_names(operation))
    return {option: format_value(option, value) for option, value in given_options(ctx, own).items()}


def _list_argument_names(operation: str) -> set[str]:
    kind = chapters.operation(operation)
    assert kind is not None
    return set(kind.Arguments.model_fields)


def run_operation(ctx: click.Context, name: str, site: Path, mode: str, options: Mapping[str, Any]) -> None:
    """Run an operation as `runbook operate` does, and exit. The options that it has as arguments become its `-p`."""
    notebooks = options["notebooks"] or upwards("notebooks")
    # The validation takes seconds to import the operation. Meanwhile the server imports it for the kernel.
    with provide_server({"operation": name, "notebooks": notebooks}) as server:
        texts = texts_of(ctx, name)
        invocation = Invocation.of(ctx, options.keys() - _list_argument_names(name))
        with _report_as_options(ctx):
            values = parameters_of(invocation, name, site, notebooks, texts)
        ctx.exit(invocation.run(site, operation=name, parameters=values, mode=mode, server=server))


@contextmanager
def _report_as_options(ctx: click.Context) -> Iterator[None]:
    """Raise a ParameterError of the block again, with the notebook's parameters renamed to the command's options."""
    names = {item.name: flag_of(item) for item in ctx.command.params}

    def renamed(problem: Problem) -> Problem:
        if problem.file != NOTEBOOK or problem.field not in names:
            return problem
        return replace(problem, file=COMMAND_LINE, field=names[problem.field])

    try:
        yield
    except ParameterError as error:
        raise ParameterError(map(renamed, error.problems)) from error


class _BackupCommands(click.Group):
    """A group in which the name of the command `make` may be left out."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, with `make` put first if they name no command. Refuse a word that is no file."""
        is_named = not args or args[0] in (*self.commands, *ctx.help_option_names)
        if is_named:
            return super().parse_args(ctx, args)
        if args[0].isalpha() and not os.path.exists(args[0]) and not ctx.resilient_parsing:
            ctx.fail(f"No such command or parameter file: {args[0]!r}. The commands are {', '.join(self.commands)}.")
        return super().parse_args(ctx, ["make", *args])


@click.group(cls=_BackupCommands)
def backup() -> None:
    """Back up a cluster; list, verify and prune backups.

    `runbook backup SITE` is short for `runbook backup make SITE`. The section `backups` of the parameter file SITE has
    the defaults of the directory, the keys and the retention. In place of DIR, SITE stands for its `backups.store`.
    """


@backup.command("make")
@site_argument
@directory_option
@saving_options
@click.option(
    "--mode",
    type=click.Choice(["plan", "apply", "verify"]),
    default="apply",
    show_default=True,
    help="plan shows what would be saved; apply saves it; verify checks the last backup with these parts.",
)
@record_options
@click.pass_context
def backup_make(ctx: click.Context, /, site: Path, **options: Any) -> None:
    """Save SITE to a directory, and write a record. Nothing changes on the cluster.

    If a part cannot be saved, the backup is marked as partial and the exit status is 1.
    """
    run_operation(ctx, "backup", site, options["mode"], options)


backup.add_command(backup_list)
backup.add_command(backup_prune)


@backup.command("verify")
@optional_store_argument
@click.option("--backup", metavar="NAME", help="The beginning of a backup's name, or `last`.  [default: all]")
@identity_option
@signers_option
@click.option(
    "--restore",
    "site",
    type=FILE,
    metavar="SITE",
    help="Load one backup, by default the last, into scratch servers on the hosts of SITE, and compare.",
)
@of_site_option
@record_options
@click.pass_context
def backup_verify(ctx: click.Context, /, site: Path | None, **options: Any) -> None:
    """Check the manifest and every file of the backups in DIR.

    Without a key, the stored files are compared with their digests. With one, they are also decrypted. The exit status
    is 1 if a backup is damaged, or if none is complete. With SITE, only its own backups are checked. With --restore,
    DIR may be left out.
    """
    if site is not None:
        run_operation(ctx, "prove_backup", site, "verify", options)
    if options["directory"] is None:
        raise click.UsageError("Missing argument 'DIR|SITE'.")
    idle = given_options(ctx, options.keys() - {"directory", "backup", "identities", "signers", "as_json"})
    if flags := [flag_of(option) for option in ctx.command.params if option.name in idle]:
        raise click.UsageError(f"{flags[0]} needs --restore")
    store = open_store(options["directory"], options["identities"])
    signers = AllowedSigners.load(options["signers"]) if options["signers"] else None
    backups, errors = ([store.find(options["backup"], site_name())], {}) if options["backup"] else backups_in(store)
    if options["backup"] == "last":
        for line in store.passed_over(backups[0]):
            echo(line, err=True)
    intact: set[str] = set()  # backups share most of their files
    verified = []
    packages = UncountedPackages(backups)
    for item in backups:
        files = {entry.stored: name for name, entry in item.manifest.entries.items() if entry.stored not in intact}
        try:
            signature = "not signed" if not item.envelope.signatures else "signed; use --signers to check by whom"
            signature = f"signed by {item.signer(signers)}" if signers else signature
            if store.identities.keys:
                item.require([])
            with showing_progress():
                item.require_intact(files.values())
            intact.update(files)
            if unjudged := packages.require_files(item):
                doubt = f"{item.id}: could not determine whether these packages have their files: {', '.join(unjudged)}"
                echo(f"{doubt}; add --identity, or make a new backup and verify again", err=True)
        except BackupError as error:
            errors[item.id] = error
            continue
        if options["as_json"]:
            verified.append({**data_of(item), "signature": signature})
        else:
            echo(f"{item.id}: intact, {state_of(item)}, {signature}")
            print_parts(item)
    has_complete = any(item.manifest.complete for item in backups)
    if options["as_json"]:
        print_json({"ok": has_complete and not errors, "backups": verified, "errors": messages_of(errors)})
    else:
        for name, problem in errors.items():
            echo(problem.message if problem.message.startswith(f"backup {name} ") else f"{name}: {problem.message}")
    if not (errors or has_complete):
        raise BackupError(
            "no complete backup was found", "make a new backup; the contents of a partial backup can still be restored"
        )
    ctx.exit(1 if errors else 0)


@backup.command("extract")
@store_argument
@click.option("--to", "target", type=DIRECTORY, required=True, help="A directory that does not exist yet.")
@click.option("--only", "part", metavar="PART", default="parameters", show_default=True, help="The part to write.")
@backup_option
@identity_option
@signers_option
def backup_extract(
    directory: Path, target: Path, part: str, backup: str | None, identities: Sequence[Path], signers: Path | None
) -> None:
    """Write the files of one part of a backup in DIR to a new directory, decrypted."""
    store, reference = open_store(directory, identities), backup or "last"
    chosen = store.find(reference, site_name(), [part])
    if reference == "last":
        for line in store.passed_over(chosen, [part]):
            echo(line, err=True)
    if signers:
        chosen.signer(AllowedSigners.load(signers))
    with showing_progress():
        count = extract(chosen, part, target)
    echo(f"{plural(count, 'file')} of {chosen.id} written to {target}")
    if shortcoming := chosen.manifest.health(part).shortcoming:
        echo(f"{part} is not whole: {shortcoming}", err=True)
    if part in refuted(chosen):
        echo(f"the proof of {part} in {chosen.id} failed", err=True)
