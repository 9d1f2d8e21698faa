"""`runbook adopt`: read an existing cluster, and write its parameter file."""

import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click
from click.core import ParameterSource

from runbook._util.wording import first
from runbook.cli.common import FILE, json_option, print_json, print_lines, print_table, ssh_config_option, telling_waits
from runbook.cli.path_types import STORE
from runbook.errors import COMMAND_LINE, ParameterError, RunbookError, SecretError
from runbook.site import settings
from runbook.views.lines import Line, paragraphs
lazy from runbook.operations.adopt import Access
lazy from runbook.operations.adopt import adopt as read
lazy from runbook.operations.adopt.adoption import Adoption
lazy from runbook.operations.adopt.nightly import NightlyOptions
lazy from runbook.operations.adopt.summary import details, summary
lazy from runbook.run.workspace import private
lazy from runbook.secrets import SecretReference, redact_data
lazy from runbook.site import editor_schema

_VARIABLE = "RUNBOOK_SSH_PASSWORD"
_TYPED = f"env:{_VARIABLE}"
"""The reference to a password that was typed."""


@click.command()
@click.argument("hosts", metavar="HOST...", nargs=-1, required=True)
@ssh_config_option
@click.option("--user", default="root", show_default=True, help="User for SSH; any user but root needs sudo.")
@click.option("--port", type=click.IntRange(1, 65535), default=22, show_default=True, help="Port of the SSH servers.")
@click.option("--key", type=FILE, help="Private key.  [default: the keys of the SSH agent and ~/.ssh]")
@click.option("--password", metavar="REFERENCE", help=f"Where the password of the login is, such as {_TYPED}.")
@click.option(
    "--ask-password", is_flag=True, help=f"Ask for that password on the terminal. The file refers to {_TYPED}."
)
@click.option("--known-hosts", type=FILE, help="File with the hosts' keys.  [default: ~/.ssh/known_hosts]")
@click.option(
    "--become-password", metavar="REFERENCE", help="Where the password for sudo is, such as env:RUNBOOK_SUDO."
)
@click.option("--ca", type=FILE, help="CA of Marathon and Mesos, if they speak HTTPS.  [default: the public CAs]")
@click.option(
    "--to",
    "output",
    type=FILE,
    default=Path("adopted.yml"),
    show_default=True,
    help="The parameter file to write. Its name is the name of the cluster.",
)
@click.option(
    "--copy-secrets",
    is_flag=True,
    help="Copy the secrets into NAME.secrets beside the file: from the cluster, else their variables, else a prompt.",
)
@click.option(
    "--backups", type=STORE, help="Set up encrypted backups to this directory, with a new key in NAME.secrets."
)
@click.option("--notify", metavar="COMMAND", help="The notification of the cluster: mailto:ADDRESS, or a command.")
@click.option("-v", "--verbose", is_flag=True, help="Print every service and finding in full.")
@json_option
@click.pass_context
def adopt(
    ctx: click.Context,
    hosts: tuple[str, ...],
    user: str,
    port: int,
    key: Path | None,
    known_hosts: Path | None,
    become_password: str | None,
    ca: Path | None,
    output: Path,
    ssh_config: Path | None,
    as_json: bool,
    copy_secrets: bool = False,
    backups: Path | None = None,
    notify: str | None = None,
    verbose: bool = False,
    password: str | None = None,
    ask_password: bool = False,
) -> None:
    """Write the parameter file of an existing cluster.

    HOST is the address or alias of any host; the others are found through ZooKeeper, Mesos and Marathon. They are
    read over SSH, and nothing on them is changed. It prints a summary. The file begins with each service, what could
    not be asked, and what the runbook can do for it. It ends with what needs attention: what the parameters cannot
    express, known mistakes, and the secrets and files that a rollout needs. Exit status 3 means that `verify` will find
    differences or cannot compare a service, 1 that a host did not answer.
    """
    if os.path.lexists(output):
        raise RunbookError(f"{output}: the file exists", "choose another --to")
    if not (os.path.isdir(output.parent) and os.access(output.parent, os.W_OK | os.X_OK)):
        message = f"{output}: cannot be written: {output.parent} is not a directory in which you can write"
        raise RunbookError(message, "change to your working directory, or choose another --to")
    if ask_password:
        if password is not None:
            raise ParameterError.of(COMMAND_LINE, "--ask-password", "cannot be used with --password", "omit one")
        ctx.with_resource(_prompt_for_password())
        password = _TYPED
    password = _validate_secret_reference("--password", password)
    become_password = _validate_secret_reference("--become-password", become_password)
    access = Access(user, port, key, known_hosts, become_password, password=password, ca=ca and ca.absolute())
    addresses = list(hosts)
    if ssh_config is not None:
        left_out = {name for name in ("user", "port") if ctx.get_parameter_source(name) is ParameterSource.DEFAULT}
        access, addresses = access.configured(ssh_config, hosts, left_out)
    with telling_waits():
        adoption = read(addresses, access, output, NightlyOptions(backups, notify, copy_secrets, _ask_secret))
    private.create_files({**_plan_schema_file(output), **adoption.files}, adoption.private_files)
    command = shlex.join(["runbook", "verify" if adoption.services.can_verify else "status", str(output)])
    if backups and adoption.complete:
        command = f"runbook init . --timers {shlex.quote(str(output))} --install"
        if notify:
            command += " --test-alarm"
        else:
            command = f"set `notify` in {output}, then run {command}"
    ending = _build_closing_lines(adoption, output, command)
    if ask_password and adoption.site.ssh.password == _TYPED:
        setting = f"read -rs {_VARIABLE}; export {_VARIABLE}"
        ending.insert(-1, Line(f"The password was not stored. Enter it for the next commands: {setting}", literal=True))
    if as_json:
        print_json(redact_data({**adoption.as_data(), "next": command}))
    elif verbose:
        print_table(adoption.services.table)
        print_lines(paragraphs(details(adoption.findings), ending))
    else:
        print_lines(summary(adoption.services, adoption.findings, ending))
    ctx.exit(1 if not adoption.complete else 0 if adoption.expressed else 3)


@contextmanager
def _prompt_for_password() -> Iterator[None]:
    """Ask for the password, and let `_TYPED` refer to it during the `with` block. Raises ParameterError."""
    if not sys.stdin.isatty():
        hint = f"set a variable or write a file, and name it: --password {_TYPED}"
        raise ParameterError.of(COMMAND_LINE, "--ask-password", "standard input is not a terminal", hint)
    with settings.override(_VARIABLE, click.prompt("SSH password (hidden)", hide_input=True, err=True)):
        yield


def _validate_secret_reference(option: str, text: str | None) -> str | None:
    """Return the reference of an option with an absolute path. Raises ParameterError if it leads to no secret."""
    if text is None:
        return None
    try:
        reference = SecretReference(text).within(Path.cwd())
        reference.resolve()
    except SecretError as error:
        raise ParameterError.of(COMMAND_LINE, option, error.message, error.hint or "") from None
    return str(reference)


def _plan_schema_file(output: Path) -> dict[Path, str]:
    """Return the path and text of the editor's schema to write beside `output`; empty if it exists."""
    path = output.with_name(editor_schema.NAME)
    if os.path.lexists(path):
        return {}
    return {path: editor_schema.SOURCE.read_text(encoding="utf-8")}


def _build_closing_lines(adoption: Adoption, output: Path, command: str) -> list[Line]:
    """Return the last lines to print: the files written, a warning to copy a backup key, and the next command."""
    lines = [Line(f"The comments in {output} have every service and finding in full.")]
    if names := [path.name for path in adoption.private_files]:
        lines.append(Line(f"{private.directory_of(output)}: only you can read, and git ignores: {first(names, 5)}"))
    if key_file := adoption.site.backups.identity:
        warning = f"keep a copy of {key_file} away from this machine: no backup can be read without it"
        lines.append(Line(warning, style="yellow"))
    return [*lines, Line(f"{output}: {len(adoption.site.hosts)} hosts; next: {command}", literal=True)]


def _ask_secret(parameter: str) -> str:
    """Ask for a secret on the terminal and return it; empty if it is skipped or there is no terminal."""
    if not sys.stdin.isatty():
        return ""
    question = f"Secret for {parameter} (hidden; Enter skips it)"
    return str(click.prompt(question, default="", show_default=False, hide_input=True, err=True))
