"""MySQL's row of `status`. Marathon's health check only opens a connection, so this one logs in."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import first
from runbook.cluster.causes import ExaminedCluster, Kind
from runbook.errors import EndpointTimeout, RunbookError, SecretError, ServiceError
from runbook.overview.parts import NAMED, PartStatus
from runbook.secrets import mask_message
from runbook.services.marathon.normal_form import app_id
from runbook.services.mysql.rules.app_hosts import from_slave
from runbook.services.mysql.rules.clients import PASSWORD, ServerState, judge, published_port, server_state
from runbook.services.mysql.rules.server import deployed
from runbook.views.findings import Finding, Severity

MYSQL = "MySQL"


def ask_mysql(cluster: ExaminedCluster, hosts: Collection[str] = ()) -> Iterator[PartStatus]:
    """Yield the row, if the site has a MySQL that should run. The row `apps` reports a missing app. Raises nothing.

    The slaves among `hosts` log in too.
    """
    name = app_id(cluster.site.mysql.app)
    try:
        app = deployed(cluster)
    except SecretError, ServiceError:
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
            yield _add_logins_of_slaves(mysql_status(name, server_state(cluster)), cluster, hosts)
        except (SecretError, ServiceError) as error:
            # Without a password, not even the greeting is read: that would count towards max_connect_errors.
            yield _build_unseen_row(error.message)


def _add_logins_of_slaves(row: PartStatus, cluster: ExaminedCluster, hosts: Collection[str]) -> PartStatus:
    """Return a healthy row as a warning if one of the slaves among `hosts` cannot log in."""
    if row.state is not Severity.OK:
        return row

    def log_in(name: str) -> list[str] | None:
        try:
            return [
                item.title for item in from_slave.function(cluster, cluster.host(name)) if isinstance(item, Finding)
            ]
        except RunbookError:  # the row of the hosts tells why one cannot be read
            return None

    names = [host.name for host in cluster.site.having("mesos_slave") if host.name in hosts]
    results = dict(zip(names, run_concurrently(log_in, names), strict=True))
    if faults := [title for titles in results.values() for title in titles or ()]:
        return replace(row, state=Severity.WARNING, summary=f"{row.summary}; {first(faults, 1)}")
    if untried := [name for name, titles in results.items() if titles is None]:
        summary = f"{row.summary}; not tried from {first(untried, NAMED)}"
        return replace(row, state=Severity.UNKNOWN, summary=summary, is_seen=False)
    return row


def mysql_status(name: str, state: ServerState) -> PartStatus:
    """Return the row for the MySQL app `name`, from the results of the logins in `state`."""
    causes = [cause for cause, _, _ in judge(state) if cause.kind is not Kind.RISK]
    origin = f" by way of {state.by_way_of}" if state.by_way_of else ""
    if not causes and state.root_refusal:
        summary = f"accepts its user{origin}; root was refused, so locks and read_only were not checked"
        return PartStatus(MYSQL, Severity.OK, summary, {name: "running"})
    if not causes:
        summary = f"accepts logins{origin}; {len(state.clients)} of {state.max_connections} connections"
        return PartStatus(MYSQL, Severity.OK, summary, {name: "running"})
    summary = "; ".join(cause.cause for cause in causes)
    is_silent = any(isinstance(error, EndpointTimeout) for error in state.errors)
    if is_silent or causes == [PASSWORD]:  # its clients may have another way, or another password
        return PartStatus(MYSQL, Severity.UNKNOWN, summary, {name: "unknown"})
    return PartStatus(MYSQL, Severity.PROBLEM, summary, {name: "not serving"})


def _build_unseen_row(reason: str) -> PartStatus:
    return PartStatus(MYSQL, Severity.UNKNOWN, f"not seen: {mask_message(reason)}", {}, is_seen=False)
