"""The precondition of every app's start: no restore has left the data half restored.

An app would write into such data, and the restore that finishes the job would discard that.
"""

import shlex
from collections.abc import Iterator
from functools import partial

from runbook.engine.checks import CheckOutcome, Precondition
from runbook.errors import LoginRefused, SecretError, ServiceError
from runbook.places.volumes import list_volumes
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonTask
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.tables import with_host_names
from runbook.services.mysql.client import Account, MySqlServer
from runbook.services.mysql.items import COMPARE_FIRST, UNFINISHED
from runbook.site import Site
from runbook.site.mysql_additions import is_published, pick_server_port
from runbook.store.attempts import RestoreAttempt, unfinished_restores
from runbook.store.directory import StoreDirectory


def require_whole_data(site: Site, marathon: Marathon, app: App) -> Iterator[Precondition]:
    """Yield the preconditions for starting tasks of an app. MySQL has none: its restore needs it."""
    name = app_id(app["id"])
    if name == app_id(site.mysql.app):
        return
    if site.mysql.image in site.images:
        yield Precondition("MySQL is not half restored", partial(_check_database, site, marathon), 0)
    if site.backups.store and list_volumes(app):
        yield Precondition(f"the data of {name} is not half restored", partial(_check_store, site, "data", name), 0)


def _check_database(site: Site, marathon: Marathon) -> CheckOutcome:
    """Check that the server has no mark of a restore. If it cannot be asked, the store decides.

    A server that is down gets no writes, and must not keep all other apps from starting. Raises the error of a
    login if a server works, and there is no store to ask instead.
    """
    server = _find_server(site, marathon)
    if server is None:
        return _check_store(site, "database")
    try:
        with server.session(Account.root(site)) as session:
            databases = session.catalog().databases
    except LoginRefused, SecretError:
        if site.backups.store is None:
            raise
        return _check_store(site, "database")
    except ServiceError:  # such as `Too many connections`, which a new version of an app may be meant to repair
        return _check_store(site, "database")
    if UNFINISHED in databases:
        text = f"a restore has not finished the items in {UNFINISHED}.items"
        if attempt := _find_open(site, "database"):
            return CheckOutcome(False, text, hint=_advise_comparison(attempt, "database"), final=True)
        hint = f"{COMPARE_FIRST}. To keep MySQL as it is instead, run `DROP DATABASE {UNFINISHED};` as root in MySQL"
        return CheckOutcome(False, text, hint=hint, final=True)
    return CheckOutcome(True, "the server has no mark of an unfinished restore")


def _find_server(site: Site, marathon: Marathon) -> MySqlServer | None:
    """Return the server of a running task of MySQL; None if there is none with a port on its host."""
    app = marathon.find(site.mysql.app)
    if app is None or not is_published(site.mysql):
        return None
    addresses = {host.name: host.address for host in site.hosts}
    for task in map(MarathonTask.of, with_host_names(app["tasks"], site)):
        if task.runs and (port := pick_server_port(site.mysql, task.ports)):
            return MySqlServer(addresses.get(task.host, task.host), port, app["id"])
    return None


def _check_store(site: Site, part: str, app: str = "") -> CheckOutcome:
    """Check that the site's store lists no unfinished restore of a part, or of one app's share. Raises BackupError."""
    if site.backups.store and (attempt := _find_open(site, part, app)):
        text = f"the restore of {part} from {attempt.backup} has not finished"
        path = shlex.quote(str(attempt.path(StoreDirectory(site.backups.store))))
        hint = f"{_advise_comparison(attempt, part)}. To accept the present state instead, run `rm {path}`"
        return CheckOutcome(False, text, hint=hint, final=True)
    return CheckOutcome(True, f"no unfinished restore of {part} is known")


def _find_open(site: Site, part: str, app: str = "") -> RestoreAttempt | None:
    """Return the last restore in the site's store that has left a part half restored. Raises BackupError."""
    attempts = unfinished_restores(StoreDirectory(site.backups.store)) if site.backups.store else []
    return next((item for item in reversed(attempts) if item.site == site.name and _is_open(item, part, app)), None)


def _advise_comparison(attempt: RestoreAttempt, part: str) -> str:
    command = f"runbook restore SITE --backup {attempt.backup} --only {part} --mode verify"
    return f"run `{command}`, which changes nothing, and tells you how to finish the restore"


def _is_open(attempt: RestoreAttempt, part: str, app: str) -> bool:
    if part in attempt.ended or not attempt.has_changed(part):
        return False
    return not (app and attempt.parts[part]) or app in attempt.parts[part]
