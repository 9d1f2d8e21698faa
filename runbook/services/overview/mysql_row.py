"""MySQL's row of `status`. Marathon's health check only opens a connection, so this one logs in."""

from __future__ import annotations

from collections.abc import Iterator

from runbook.causes import ClusterReading, Kind
from runbook.errors import EndpointTimeout, SecretError, ServiceError
from runbook.findings import Severity
from runbook.secrets import mask_message
from runbook.services.marathon.definitions import app_id
from runbook.services.mysql.rules.clients import PASSWORD, ServerState, judge, published_port, server_state
from runbook.services.mysql.rules.server import deployed
from runbook.services.overview.parts import PartStatus

MYSQL = "MySQL"


def ask_mysql(cluster: ClusterReading) -> Iterator[PartStatus]:
    """Yield the row, if the site has a MySQL that should run. The row `apps` reports a missing app. Raises nothing."""
    name = app_id(cluster.site.mysql.app)
    try:
        app = deployed(cluster)
    except (SecretError, ServiceError):
        yield _build_unseen_row("Marathon has not listed its task")
        return
    if app is None:
        return
    if not any(task.runs for task in app.tasks):
        yield PartStatus(MYSQL, Severity.PROBLEM, "no task runs", {name: "down"})
    elif published_port(cluster) is None:
        yield _build_unseen_row("it has no known port on its host")
    else:
        try:
            yield mysql_status(name, server_state(cluster))
        except (SecretError, ServiceError) as error:
            # Without a password, not even the greeting is read: that would count towards max_connect_errors.
            yield _build_unseen_row(error.message)


def mysql_status(name: str, state: ServerState) -> PartStatus:
    """Return the row for the MySQL app `name`, from the results of the logins in `state`."""
    causes = [cause for cause, _, _ in judge(state) if cause.kind is not Kind.RISK]
    if not causes and state.root_refusal:
        summary = "accepts its user; root was refused, so locks and read_only were not checked"
        return PartStatus(MYSQL, Severity.OK, summary, {name: "running"})
    if not causes:
        summary = f"accepts logins; {len(state.clients)} of {state.max_connections} connections"
        return PartStatus(MYSQL, Severity.OK, summary, {name: "running"})
    summary = "; ".join(cause.cause for cause in causes)
    is_silent = any(isinstance(error, EndpointTimeout) for error in state.errors)
    if is_silent or causes == [PASSWORD]:  # its clients may have another way, or another password
        return PartStatus(MYSQL, Severity.UNKNOWN, summary, {name: "unknown"})
    return PartStatus(MYSQL, Severity.PROBLEM, summary, {name: "not serving"})


def _build_unseen_row(reason: str) -> PartStatus:
    return PartStatus(MYSQL, Severity.UNKNOWN, f"not seen: {mask_message(reason)}", {}, is_seen=False)
