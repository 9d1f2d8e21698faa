"""Whether the running server accepts the accounts of the parameters.

The image sets users and passwords only in an empty data directory, so no restart makes the server accept other ones.
"""

from __future__ import annotations

from runbook.errors import ConnectionCut, LoginRefused, NotFound, NotReady, ServiceError
from runbook.remote.checks import CheckOutcome, Precondition
from runbook.remote.presence import Presence, presence_of
from runbook.services.common.host_data import host_data
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.tables import placed_tasks
from runbook.services.mysql.checks import Placement
from runbook.services.mysql.client import Account
from runbook.services.mysql.prerequisites import PATIENCE
from runbook.services.mysql.steps import data_host
from runbook.site import Site
from runbook.site.mysql_additions import is_published

CLAIM = "no running MySQL refuses the passwords"


def precondition(site: Site) -> Precondition:
    """Return the precondition for storing the passwords or restarting the server: it must not refuse them."""
    return Precondition(CLAIM, lambda: not_refused(site), PATIENCE)


def not_refused(site: Site) -> CheckOutcome:
    """Check that root and `mysql.user` can log in. Also holds if no server works: a deployment may repair that.

    Raises ServiceError if Marathon does not answer, or if a server that may be working does not.
    """
    if not is_published(site.mysql):
        return CheckOutcome(True, "the app publishes no port, so no login was tried")
    place = _find_server_on_data(site)
    if place is None:
        return CheckOutcome(
            True, f"no server runs on {site.mysql.volume or data_host(site).name}, so no login was tried"
        )
    try:
        for account, database in ((Account.root(site), None), (Account.of_app(site), site.mysql.database)):
            with place.server(site).session(account, database) as session:
                session.rows("SELECT 1")
    except (LoginRefused, NotFound) as error:
        return CheckOutcome(False, error.message, hint=error.hint, final=True, blocks=True)
    except ServiceError as error:
        # Docker's proxy accepts a connection, and closes it, while nothing listens in the container.
        is_closed = isinstance(error, ConnectionCut) or presence_of(error) is Presence.ABSENT
        if not is_closed and place.state != "unhealthy":
            raise
        return CheckOutcome(True, f"the server does not work, so no login was tried: {error.message}")
    if Account.of_app(site).user == "root":
        return CheckOutcome(True, f"root logs in at {place}")
    return CheckOutcome(True, f"root and {site.mysql.user} log in at {place}")


def _find_server_on_data(site: Site) -> Placement | None:
    """Return the server that runs on the data which the parameters name. Other data may have other passwords."""
    with Marathon.of(site) as marathon:
        app = marathon.find(site.mysql.app)
    volume = site.mysql.volume
    if app is None or (volume and volume not in {path.rstrip("/") for path in host_data(app)}):
        return None
    tasks = placed_tasks(site, site.mysql.app)
    try:
        place = Placement.of(site, tasks)
    except NotReady:
        return None
    return place if place.host == data_host(site).name else None
