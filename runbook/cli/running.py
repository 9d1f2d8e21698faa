"""What `runbook rollout` and `runbook operate` share: their options, how a run is started, and its final output.

A command passes its options to `Invocation.of`, which validates them, and then calls `Invocation.run`. Each run leaves
a *record*: a directory below `outputs/` with its journal and its executed notebooks.
"""

import json
from collections.abc import Collection
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from runbook._util import notify_syntax
from runbook.cli import completion
from runbook.cli.common import DIRECTORY, cell_timeout_option, combined, print_briefing, reason_option
from runbook.cli.gates import with_plan
from runbook.cli.path_types import SIGNING_KEY
from runbook.errors import COMMAND_LINE, ParameterError
lazy from runbook.records import notification, signatures
lazy from runbook.run.progress.finished import Finished
lazy from runbook.run.references import find_to_follow
lazy from runbook.run.rollout import start
lazy from runbook.run.rollout.server import provide_server
lazy from runbook.site import settings

FIXED = ("chapters", "mode", "from", "to", "hosts", "outputs", "active_checks", "retry_failed")
"""Options that cannot be changed when a rollout is resumed."""

_scope_options = combined(
    click.option(
        "--parallel",
        "max_concurrency",
        metavar="N|P%",
        help="How many hosts are changed at the same time: a number, or a percentage of the hosts of a step. Services "
        "that are restarted one host at a time are not affected.  [default: 32]",
    ),
    click.option(
        "--max-errors",
        metavar="N|P%",
        help="How many hosts may fail: with 3, no further change is started after the fourth failure. Changes that are "
        "already running are completed.  [default: no limit]",
    ),
    click.option(
        "--no-rollback",
        is_flag=True,
        help="Leave a host whose restart fails as it is, for inspection; --resume then rolls it back. A slave that "
        "stays down loses its tasks.",
    ),
    click.option(
        "--resume",
        metavar="RECORD",
        shell_complete=completion.records,
        help="Continue the run that left RECORD, with its options, in the same record. Completed sections are not run "
        "again. Give approvals (--yes, --approve, --plan) and --reason again if they are needed.",
    ),
    click.option(
        "--accept-changes",
        is_flag=True,
        help="Resume even if the parameters or notebooks changed; all sections run again.",
    ),
)
record_options = combined(
    reason_option,
    click.option("--outputs", type=DIRECTORY, help="Directory for the record.  [default: outputs]"),
    click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]"),
    cell_timeout_option,
    click.option(
        "--sign",
        type=SIGNING_KEY,
        metavar="KEY",
        help="Sign the record: an Ed25519 key file, agent, or agent:FINGERPRINT.  [default: signing.key of the "
        "settings]",
    ),
    click.option(
        "--notify",
        metavar="COMMAND",
        help="When the record closes, run COMMAND with its directory and outcome as arguments.  [default: notify of "
        "SITE, else of the settings]",
    ),
    click.option("-v", "--verbose", is_flag=True, help="Show every section, check and note, and whole diffs and logs."),
    click.option("--json", "as_json", is_flag=True, help="Print the result as one JSON object, and nothing else."),
)
run_options = combined(_scope_options, record_options)


def given_options(ctx: click.Context, names: Collection[str]) -> dict[str, Any]:
    """Return the values of the options in `names` that the user has set. Options left at their default are omitted."""
    return {name: ctx.params[name] for name in names if ctx.get_parameter_source(name) is not ParameterSource.DEFAULT}


def _format_option(name: str) -> str:
    """Return an option as the user types it: `--retry-failed` for `retry_failed`."""
    return f"--{name.replace('_', '-')}"


def _validate_notify_command(command: str | None) -> None:
    """Raise ParameterError if the value of `--notify` cannot be split into a command and its arguments."""
    try:
        if command:
            notify_syntax.split(command)
    except ValueError as error:
        raise ParameterError.of(COMMAND_LINE, "--notify", str(error), notify_syntax.HINT) from None


@dataclass(frozen=True)
class Invocation:
    """One call of a command, with its validated options.

    given: the options that the user has set, except those below. They are passed to `rollout.start`.
    resume, retry_failed: the record that `--resume` or `--retry-failed` names.
    accept_changes, sign, notify, as_json: the options of these names.
    """

    given: dict[str, Any]
    resume: str | None
    retry_failed: str | None
    accept_changes: bool
    sign: str | None
    notify: str | None
    as_json: bool

    @classmethod
    def of(cls, ctx: click.Context, options: Collection[str], mode: str | None = None) -> Invocation:
        """Validate the command line in `ctx`, and return its invocation.

        `options` names the options to read. `mode` is the fixed mode of a command without `--mode`, such as `apply`.
        With `--plan`, the record of that plan is loaded.

        Raises UsageError for options that contradict each other, ParameterError for an invalid `--notify`, and the
        errors of `with_plan`.
        """
        given = given_options(ctx, options)
        for name in ("resume", "retry_failed"):
            if given.get(name) == "":
                raise click.UsageError(f"{_format_option(name)} is empty: name a record")
        resumed = given.pop("resume", None)
        accept_changes = given.pop("accept_changes", False)
        fixed = [_format_option(name) for name in FIXED if name in given]
        if resumed and fixed:
            raise click.UsageError(f"--resume continues with the options of the record: remove {', '.join(fixed)}")
        if mode and not resumed:
            given["mode"] = mode
        if accept_changes and not resumed:
            raise click.UsageError("--accept-changes needs --resume")
        retried = given.pop("retry_failed", None)
        if retried and "plan" in given:
            raise click.UsageError(
                "--retry-failed selects its own hosts and sections, which no plan showed: remove --plan"
            )
        sign = given.pop("sign", None)
        notify = given.pop("notify", None)
        as_json = given.pop("as_json", False)
        _validate_notify_command(notify)
        given = with_plan(given, resumed=bool(resumed), site_named=ctx.params.get("site") is not None)
        return cls(given, resumed, retried, accept_changes, sign, notify, as_json)

    def run(self, site: Path | None, **more: Any) -> int:
        """Run the rollout or operation on `site`, print its result, and return the exit status.

        `more` adds options to `given`, or overrides them. In mode `apply` the run changes the hosts.
        """
        given = self.given | more
        with ExitStack() as stack:
            if not (self.resume or self.retry_failed or "plan" in given):  # a record names the notebooks of these
                given["server"] = stack.enter_context(provide_server(given))
            with signatures.signing_with(self.sign), settings.given(notification.VARIABLE, self.notify):
                finished = self._run_rollout(site, given)
        if self.as_json:
            click.echo(json.dumps(finished.data(), indent=2))
        else:
            print_briefing(finished.directory, finished.history, verbose=self.given.get("verbose", False))
        return finished.status

    def _run_rollout(self, site: Path | None, given: dict[str, Any]) -> Finished:
        """Run to its end what the options select: a resumed run, a retry, the apply of a plan, or a new run.

        Only a new run needs `site`, and raises UsageError without it. The others find it in their record.
        """
        if self.resume:
            return start.resume(find_to_follow(self.resume), site, given, accept_changes=self.accept_changes)
        if self.retry_failed:
            return start.retry_failed(find_to_follow(self.retry_failed, given.get("outputs")), site, given)
        if "plan" in given:
            return start.apply_plan(site, given)
        if site is None:
            raise click.UsageError("Missing argument 'SITE'.")
        return start.start(site, given)
