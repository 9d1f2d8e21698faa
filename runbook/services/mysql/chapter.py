"""Chapter 6: MySQL as a Docker task of Marathon, from its image to data that outlives the container."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime

import pandas as pd
from IPython.display import display

from runbook.chapter import Chapter, section
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, RunbookError
from runbook.findings import Findings
from runbook.remote.checks import CheckOutcome, CheckResult, check
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Mode
from runbook.remote.results import ApplyResult
from runbook.remote.shell import quote
from runbook.remote.targets import NOT_SELECTED
from runbook.services.common.sections import if_available, skipped
from runbook.services.marathon.deployments import DeployedApp
from runbook.services.marathon.recovery import KILL
from runbook.services.mysql import checks, diagnose, steps, tables
from runbook.services.mysql.checks import SYSTEM, ClientAnswer, Placement
from runbook.services.mysql.client import Account, MySqlCatalog, exec_script, read_catalog
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.prerequisites import Prerequisites
from runbook.steps.images import apply_images
from runbook.views.tables import Table

DURABILITY = "a row outlives the container in which it was written"
RECOVERY = 180.0
"""Seconds within which a killed server must serve again: Marathon restarts it, and InnoDB recovers a small database."""


class MySql(Chapter):
    """Chapter 6: MySQL on the host that holds its data.

    Raises ParameterError, before any host is changed, if the parameters declare no Marathon, no slave, or no image of
    MySQL.
    """

    number = "6"
    title = "MySQL on Docker"
    needs = ("mesos_slave", "marathon")

    def _examine(self) -> None:
        self.site.image(self.site.mysql.image)

    @section("6.1", "Image, data directory, passwords")
    def prepare(self) -> ApplyResult:
        """6.1: prepare the host that holds the data. Raises ApplyFailed, and SecretError before any host is changed."""
        return apply_images(self._data_host, steps.preparation(self.site))

    @section("6.3", "Prerequisites")
    def nothing_is_in_the_way(self) -> CheckResult:
        """6.3, check before the deployment: memory, port, resources, image, data directory."""
        name = f"nothing keeps MySQL from starting on {self._host_name}"
        return self._check(name, lambda: Prerequisites.ask(self.hosts()).outcome(), deadline=20.0)

    @section("6.2 definition", "The app")
    def definition(self) -> Table:
        """6.2: show the definition of the app."""
        return tables.app_table(self.site)

    @section("6.2", "Deploy")
    def deploy(self, deadline: float = 300.0) -> ApplyResult:
        """6.2: deploy the app, and wait up to `deadline` seconds until its task is healthy.

        Raises ApplyFailed with the causes found in Marathon, Mesos and the log of an exited container.
        """
        return DeployedApp(self.site, steps.mysql_app(self.site), deadline=deadline).run(self.mode)

    @section("6.2 passwords", "Exposed passwords")
    def retire(self) -> ApplyResult:
        """6.2: remove the password file left by earlier versions of the runbook; no task needs it now.

        Also shows where else a current password is readable. Raises ApplyFailed.
        """
        result = self._data_host.apply((steps.retired_secrets(self.site),), name="passwords")
        display(diagnose.exposed_passwords(self.hosts()))
        return result

    @section("6.4", "Where it runs")
    def runs(self) -> CheckResult:
        """6.4, check: the task is healthy, on the host with the data, in a container that matches the app."""
        return self._check(f"MySQL runs on {self._host_name}", lambda: checks.runs(self.hosts()))

    @section("6.4.1", "Clients")
    def clients_agree(self) -> CheckResult:
        """6.4.1, check: PyMySQL on this machine and the container's own client log in and see the same data."""
        return self._check(
            "clients here and in the container see the same databases",
            lambda: checks.agreement(self.site, self._clients()),
        )

    @section("6.4.1 databases", "show databases")
    def databases(self) -> Table:
        """6.4.1: show the databases that each client sees."""
        return if_available(self.mode, lambda: tables.databases_table(self._clients()))

    @section("6.4.1 tables", "show tables")
    def tables(self) -> Table:
        """6.4.1: show the tables of the system database and of `mysql.database`, as root sees them."""
        return if_available(
            self.mode, lambda: tables.tables_table(self._from_here(Placement.find(self.site), Account.root(self.site)))
        )

    @section("6.4.2", "External clients")
    def external_client(self) -> Table:
        """6.4.2: show the settings that an external client needs."""
        return if_available(self.mode, lambda: tables.connection_table(self.site, Placement.find(self.site)))

    @section("6.4 durability", "The data outlives the container")
    def outlives_its_container(self, again: bool = False) -> CheckResult | ApplyResult | Table:
        """6.4: write a row, kill the container behind the gate `kill-task`, and read the row from the next container.

        If a row of an earlier rollout proves this for the app as configured, nothing is killed unless `again` is set. A
        refused gate skips the test. Modes `plan` and `verify` only show the rows. Raises CheckFailed.
        """
        if self.mode is not Mode.APPLY:
            return if_available(self.mode, lambda: tables.proofs_table(self._rows(Placement.find(self.site))))
        place = Placement.find(self.site)
        if not again:
            row = checks.earlier_proof(self._rows(place), place.task, checks.configured_at(self.site))
            if row is not None:
                return check(DURABILITY, lambda: checks.proved_earlier(row, place))
        container = DataHost.ask(self.hosts()).of_task(place.task)
        evidence = pd.DataFrame(
            [(place.host, place.task, container.short, container.status)],
            columns=["host", "task", "container", "status"],
        )
        if not self.hosts().targets.include(place.host):
            return skipped(self.mode, place.host, "docker kill of MySQL", NOT_SELECTED)
        question = f"docker kill on {place.host}: MySQL is unavailable until Marathon has restarted it"
        try:
            self.hosts().approval.ask(KILL, question, evidence)
        except GateRefused:
            summary = f"gate '{KILL}' was not approved: nothing was written or killed"
            return skipped(self.mode, place.host, "docker kill of MySQL", summary)
        return self._kill(replace(place, container=container.short), container.id)

    @section("6.4 diagnosis", "Why it does not run or refuses clients")
    def diagnose(self) -> Findings:
        """6.4: return why MySQL does not run or refuses clients."""
        return diagnose.explain(self.hosts())

    def _diagnose(self, section: str, error: ApplyFailed | CheckFailed) -> Findings | None:
        return Findings("MySQL's containers", diagnose.ended_containers(self.hosts())) if section == "6.2" else None

    # the parts

    @property
    def _host_name(self) -> str:
        return steps.data_host(self.site).name

    @property
    def _data_host(self) -> Hosts:
        return self.hosts().only(self._host_name)

    def _clients(self) -> list[ClientAnswer]:
        """Query the server with each client. Raises NotReady if no task runs."""
        place, root, user = Placement.find(self.site), Account.root(self.site), Account.of_app(self.site)
        clients: tuple[tuple[str, str, Account, Callable[[Placement, Account], MySqlCatalog]], ...] = (
            ("root, from here", "PyMySQL, from here", root, self._from_here),
            (f"{user.user}, from here", "PyMySQL, from here", user, self._from_here),
            ("root, in the container", f"docker exec on {place.host}", root, self._in_container),
        )
        answers = []
        for name, way, account, ask in clients:
            try:
                answers.append(ClientAnswer(name, way, account.user, ask(place, account)))
            except RunbookError as error:
                answers.append(ClientAnswer(name, way, account.user, error))
        return answers

    def _from_here(self, place: Placement, account: Account) -> MySqlCatalog:
        with place.server(self.site).session(account) as session:
            return session.catalog(SYSTEM, self.site.mysql.database)

    def _in_container(self, place: Placement, account: Account) -> MySqlCatalog:
        container = DataHost.ask(self.hosts()).of_task(place.task)
        schemas = (SYSTEM, self.site.mysql.database)
        script = exec_script(container.id, self.site.mysql.container_port, account, schemas)
        output = self.hosts().only(place.host).run(script)[place.host]
        return read_catalog(output, f"the client in container {container.short}")

    def _rows(self, place: Placement) -> list[checks.ProofRow]:
        """Read the rows that prove durability from the server at `place`."""
        with place.server(self.site).session(Account.of_app(self.site), self.site.mysql.database) as session:
            return checks.read_rows(session)

    def _kill(self, place: Placement, container: str) -> CheckResult:
        """Write a row, kill the container, and check that the next container has the row."""
        with place.server(self.site).session(Account.of_app(self.site), self.site.mysql.database) as session:
            written = checks.write_row(session, self.directory.name, place.task)
        began = time.monotonic()
        event = f"docker kill {place.container} on {place.host} at {datetime.now(UTC):%H:%M:%S} UTC"
        output = self.hosts().only(place.host).run(f"docker kill {quote(container)}")[place.host]
        if output.error is not None:
            event += f" (unknown whether it was executed: {output.error.message})"

        def probe() -> CheckOutcome:
            if output.error is None and not output.ok:
                return CheckOutcome(False, f"{event} failed: {output.stderr.strip()}", final=True)
            current = Placement.find(self.site)
            if current.task == place.task:
                return CheckOutcome(
                    False, f"{event}; Marathon has not started another task yet", hint="see the diagnosis"
                )
            rows = self._rows(current)
            after = replace(current, container=DataHost.ask(self.hosts()).of_task(current.task).short)
            return checks.outlived(f"{event}; {time.monotonic() - began:.0f} s later", written, place, after, rows)

        return check(DURABILITY, probe, deadline=RECOVERY, interval=1.0)
