"""`runbook init --timers`: systemd's units that back up, prove, prune and check a site.

They use only directives of systemd 219 (src/core/load-fragment-gperf.gperf.m4), which CentOS 7 has.
"""

import os
import pwd
import re
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from runbook import secrets
from runbook._util import notify_syntax
from runbook.errors import BackupError, ParameterError, Problem, RecordError, RunbookError, SecretError
from runbook.records import files, notification
from runbook.site import Site, settings
from runbook.store import Identities, Recipients
from runbook.store.directory import StoreDirectory
from runbook.store.layout import BACKUP_NAME
from runbook.store.policy import rules_of

DIRECTORY = "timers"
"""The directory of the units, in the working directory."""


@dataclass(frozen=True)
class TimedJob:
    """A command that a timer starts. `calendar`: as for `OnCalendar=`. `options`: those of `runbook.cli.unattended`."""

    name: str
    title: str
    calendar: str
    command: str
    options: str = ""


JOBS = (
    TimedJob("backup", "Back up {name}", "04:15", "backup make {site}"),
    TimedJob("proof", "Prove the last backup of {name}", "Sun 04:45", "backup verify --restore {site}"),
    TimedJob("prune", "Prune the backups of {name}", "05:15", "backup prune {site} --yes"),
    TimedJob("check", "Check {name}", "07:45", "operate cluster_check {site} --mode verify", "--expect-backup "),
)
"""In the order of a night: each waits for those before it.

A change of the clocks skips or repeats an hour between 22:00 and 04:00, depending on the zone.
"""

_HEADER = "# Written by `runbook init --timers`, which overwrites it. To change it: systemctl edit {unit}\n"
_SERVICE = """\
[Unit]
Description={title}
Wants=network-online.target
After={after}

[Service]
Type=oneshot
User={user}
WorkingDirectory={directory}
# With SELinux, systemd may not start a program in a home directory, but env may.
ExecStart=/usr/bin/env {python} -P -m runbook.cli.unattended {options}{site} runbook {command}
SyslogIdentifier={unit}
# A run that hangs must end before the next one is due.
TimeoutStartSec=20h
"""
_TIMER = """\
[Unit]
Description={title}

[Timer]
OnCalendar={calendar}
# Make up for a run that was due while this machine was off.
Persistent=true

[Install]
WantedBy=timers.target
"""


def write(directory: Path, site_file: Path, *, test_alarm: bool = False) -> list[str]:
    """Write a site's units to `DIRECTORY`, and delete those of omitted jobs. Return a line for each timer and warning.

    With `test_alarm`, the next run of the backup's unit ends with one.
    Raises, before anything is written, ParameterError if `backups`, `notify` or a secret does not suffice,
    and RunbookError.
    """
    if not (directory / "notebooks").is_dir():
        raise RunbookError(
            f"{directory}: not a working directory", "give the directory that `runbook init` created; it has notebooks/"
        )
    site = Site.load(site_file)
    _require_backups(site)
    _require_notify(site, directory)
    _require_secrets(site)
    values = {
        "name": site.name,
        "user": pwd.getpwuid(os.geteuid()).pw_name,
        "directory": _validate_unit_path(directory),
        "python": _validate_unit_path(sys.executable),
        "site": _validate_unit_path(site_file),
    }
    left_out = _explain_omitted_jobs(site)
    contents = {saved_command(directory, site_file): (site.notify or "").encode()}
    if test_alarm:
        contents[alarm_request(directory, site_file)] = b""
    lines, after = [], ["network-online.target"]
    for job in JOBS:
        unit = _format_unit_name(site, job)
        if job.name in left_out:
            lines.append(f"warning: no timer for the {job.name}: {left_out[job.name]}")
            continue
        unit_values = {"unit": unit, "after": " ".join(after), "calendar": job.calendar, "options": job.options}
        unit_values |= {"title": job.title.format(**values), "command": job.command.format(**values)}
        for name, template in {f"{unit}.service": _SERVICE, f"{unit}.timer": _TIMER}.items():
            text = _HEADER.format(unit=name) + template.format(**values, **unit_values)
            contents[directory / DIRECTORY / name] = text.encode()
        lines.append(f"{DIRECTORY}/{unit}.timer: {job.calendar}: runbook {job.command.format(site=site_file)}")
        after.append(f"{unit}.service")
    lines += (f"warning: {text}" for text in _list_warnings(site))
    outdated = [
        f"{_format_unit_name(site, job)}.{kind}"
        for job in JOBS
        if job.name in left_out
        for kind in ("service", "timer")
    ]
    _replace_files(directory / DIRECTORY, contents, outdated)
    return lines


def _replace_files(directory: Path, contents: Mapping[Path, bytes], outdated: Sequence[str]) -> None:
    """Write all files or none, and remove those with the `outdated` names."""
    hint = "free disk space or correct the permissions"
    try:
        directory.mkdir(mode=0o700, exist_ok=True)  # the site's command may contain a token
        with files.staged(contents) as names:
            files.publish(names)
        for name in outdated:
            (directory / name).unlink(missing_ok=True)
    except OSError as error:
        raise RunbookError(f"{directory}: cannot be written: {error.strerror}", hint) from error
    except RecordError as error:
        raise RunbookError(error.message, hint) from error


def saved_command(directory: Path, site_file: Path) -> Path:
    """Return the file with the site's `notify` as of `write`, for a night in which the parameters are refused.

    It is hidden, so that `timers/*` names only units.
    """
    return directory / DIRECTORY / f".{site_file.name}.notify"


def alarm_request(directory: Path, site_file: Path) -> Path:
    """Return the file that makes the backup's unit send a test alarm, until that has succeeded."""
    return directory / DIRECTORY / f".{site_file.name}.test-alarm"


def unit_files(directory: Path, site: Site) -> list[Path]:
    """Return the paths of all units that a site can have."""
    return [
        directory / DIRECTORY / f"{_format_unit_name(site, job)}.{kind}"
        for job in JOBS
        for kind in ("service", "timer")
    ]


def first_units(site: Site) -> list[str]:
    """Return the services that make a backup now, and prove it if they can."""
    return [
        _format_unit_name(site, job)
        for job in JOBS
        if job.name in {"backup", "proof"} - _explain_omitted_jobs(site).keys()
    ]


def objection_to_notify(command: str, directory: Path) -> tuple[str, str] | None:
    """Return why a unit in this working directory cannot run a notification, and a hint; None if it can."""
    try:
        program = notification.words_of(command)[0]
    except ValueError as error:
        return str(error), notify_syntax.HINT
    sought = program
    if "/" in program:
        sought = os.path.abspath(directory / program)
    if shutil.which(sought, path=notification.SYSTEM_PATH):
        return None
    hint = "name an executable file by its absolute path"
    if command.startswith(notify_syntax.MAILTO):
        hint = "install a mail system such as postfix or msmtp-mta, or name another program"
    elif notify_syntax.lacks_mailto(command):
        hint = notify_syntax.HINT
    elif own := shutil.which(os.path.expanduser(program)):
        hint = f"write {os.path.abspath(own)}: a timer has neither your PATH nor a shell"
    return f"a timer cannot run {program}, so no alarm would be sent", hint


def _find_notify_command(site: Site) -> str | None:
    """Return the site's `notify`, or else that of the operator's settings if a timer finds them at the default path."""
    if site.notify or settings.path() != Path.home() / ".config/runbook/settings.yml":
        return site.notify
    return settings.load().notify


def _require_notify(site: Site, directory: Path) -> None:
    """Raise ParameterError if there is no notification, or if a unit cannot run it."""
    command = _find_notify_command(site)
    if not command:
        hint = "write `notify: mailto:ADDRESS`; or `notify: /bin/true` if you watch the units in another way"
        raise ParameterError(
            [site.problem("notify", "required for the timers: without it, a failure is not reported", hint)]
        )
    if objection := objection_to_notify(command, directory):
        if site.notify:
            raise ParameterError([site.problem("notify", *objection)])
        raise ParameterError.of(settings.path(), "notify", *objection)


def _require_secrets(site: Site) -> None:
    """Raise ParameterError unless each secret that the jobs need is in a file that can be read."""
    unused = {"apps", "own"}
    if site.mysql.image not in site.images:
        unused.add("mysql")
    problems: dict[str, Problem] = {}  # each host repeats the secrets of `ssh`
    for field, value in site.model_dump(exclude=unused).items():
        for reference in dict.fromkeys(secrets.references(value)):
            if reference.kind != "file":
                message = f"a timer has neither your variables nor your keyring, so it lacks {reference}"
                hint = "put the secret in a file with mode 600, and write file:PATH in its place"
                problems.setdefault(str(reference), site.problem(field, message, hint))
                continue
            try:
                reference.resolve()
            except SecretError as error:
                problems.setdefault(str(reference), site.problem(field, error.message, error.hint or ""))
    if problems:
        raise ParameterError(problems.values())


def _format_unit_name(site: Site, job: TimedJob) -> str:
    return f"runbook-{site.name}-{job.name}"


def _validate_unit_path(path: str | Path) -> str:
    """Return an absolute path that means the same in every directive and version of systemd. Raises RunbookError."""
    text = os.path.abspath(path)
    if special := re.search(r"[^\w/.+@:,=~-]", text):
        hint = "move this file or directory to a path of only letters, digits and _ . / + @ : , = ~ -"
        raise RunbookError(f"{text}: {special[0]!r} has a special meaning in systemd's units", hint)
    return text


def _require_backups(site: Site) -> None:
    """Raise ParameterError unless `backups` has a store and valid recipients, and any identity fits them."""
    stated, problems = site.backups, []
    if stated.store is None:
        problems.append(site.problem("backups.store", "required for the timers", "name the directory of the backups"))
    if not stated.recipients:
        hint = "list a public key; `age-keygen -o backup.key` prints a new one"
        problems.append(site.problem("backups.recipients", "required for the timers", hint))
    try:
        recipients = Recipients.of(stated.recipients)
    except BackupError as error:
        problems.append(site.problem("backups.recipients", error.message, error.hint or ""))
    if stated.identity and not problems:
        try:
            Identities.of([stated.identity]).require_fitting(recipients)
        except BackupError as error:
            problems.append(site.problem("backups.identity", error.message, error.hint or ""))
    if problems:
        raise ParameterError(problems)


def _explain_omitted_jobs(site: Site) -> dict[str, str]:
    """Return the reason for each job that the site's parameters do not allow."""
    reasons = {}
    if site.backups.identity is None:
        reasons["proof"] = "backups.identity is not set"
    if not rules_of(site.backups.keep):
        reasons["prune"] = "backups.keep has no rule"
    return reasons


def _list_other_sites(site: Site) -> list[str]:
    """Return the names of the sites that share its store."""
    assert site.backups.store is not None
    matches = map(BACKUP_NAME.fullmatch, StoreDirectory(site.backups.store).ids())
    return sorted({match["site"] for match in matches if match} - {site.name})


def _list_warnings(site: Site) -> Iterator[str]:
    """Yield a warning for each setting that may fail under a timer."""
    if others := _list_other_sites(site):
        yield (
            f"the store also has backups of {', '.join(others)}, and a backup or prune fails while another one runs: "
            "schedule each site's timers at different times"
        )
    if not all(host.ssh.key or host.ssh.password or host.ssh.config for host in site.hosts):
        yield "a timer has no SSH agent: it needs a key in ~/.ssh without a passphrase, ssh.key or ssh.password"
