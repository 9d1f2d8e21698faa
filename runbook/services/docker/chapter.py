"""Chapter 5: Docker, from the package to containers that Marathon starts."""

from collections.abc import Callable
from dataclasses import replace
from functools import cached_property, partial
from typing import ClassVar

from runbook.cluster.causes import Area
from runbook.cluster.causes.areas import with_needs
from runbook.cluster.causes.diagnosis import confirmed_causes
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.results import ApplyResult
from runbook.errors import ServiceError
from runbook.run.chapter import section
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.common.drills import distinct_settings, value_in_use
from runbook.services.common.sections import record_unavailable, skipped
from runbook.services.docker import checks, client, steps, tables
from runbook.services.docker.daemon import DockerDaemon
from runbook.services.marathon.apps import temporary
from runbook.services.marathon.apps.chapter import TITLE, ChapterWithApps
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.definitions import app_of
from runbook.services.marathon.model import MarathonTask
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.tables import placed_tasks
from runbook.services.mesos.slave import forecast
from runbook.services.mesos.slave import steps as slave_steps
from runbook.services.mesos.slave.daemon import START, SlaveDaemon, restarts_end_tasks
from runbook.site import Site
from runbook.site.app_chapters import CLOCK, demonstrates
from runbook.steps.images import apply_images
from runbook.views.findings import Findings
from runbook.views.tables import Table

NO_MARATHON = "no host has the role marathon, so nothing starts the app"
NO_IMAGE = "the temporary app needs a slave with Docker, and an image under `images` that has sh, date and sleep"


class DockerHosts(ChapterWithApps):
    """Chapter 5: the Docker hosts of a site. On a site without Marathon the 2016 guide's app is skipped.

    If the parameters do not declare that app, `apply` proves the claims of 5.3 with a temporary app.
    """

    number = "5"
    title = "Docker"
    needs = ("docker",)
    areas = tuple(with_needs([Area.SLAVES]))

    APP: ClassVar = CLOCK
    """The 2016 guide's app (5.3)."""
    TEMPORARY = temporary.CONTAINER

    @property
    def members(self) -> Hosts:
        """The hosts with the role docker."""
        return self.hosts("docker").for_daemons()

    def examine_site(self) -> None:
        self._chapter_run.use_site(self._revert_deleted_settings)

    def _revert_deleted_settings(self) -> Site:
        """Return the site with the former values of deleted settings. The slaves' count too: 5.2 starts them."""
        site = DockerDaemon(self.members).site_with_reverted()
        return SlaveDaemon(replace(self.members.having("mesos_slave"), site=site)).site_with_reverted()

    # 5.1 and 5.2

    @section("5.1", "Install")
    def install(self) -> ApplyResult:
        """5.1: install the package docker-engine from the yum repositories of the hosts.

        A change of the version is behind the gate `upgrade`, and also `restart-docker` if containers run. Raises
        ApplyFailed, CheckFailed and GateRefused.
        """
        return DockerDaemon(self.members).install()

    @section("5.2 unit", "The unit as systemd reads it")
    def show_unit(self) -> Table:
        """5.2: show the unit that runs Docker, with its drop-ins, and whether it was edited."""
        return tables.units_table(self.site, self.members)

    @section("5.2", "Enabled and running")
    def start(self) -> ApplyResult:
        """5.2: write `docker.settings`, and enable and start Docker's service.

        Raises ApplyFailed, CheckFailed and GateRefused.
        """
        return DockerDaemon(self.members).start()

    @section("5.2 engines", "Engines")
    def show_engines(self) -> Table:
        """5.2: show version, storage and limits of every engine, with its warnings, and record the versions."""
        engines = client.engine_infos(self.members)
        for host, engine in engines.items():
            if not engine.problem:
                self.versions(host, engine.software)
        return tables.engines_table(engines)

    @section("5.2 slaves", "Slaves get the containerizer docker")
    def configure_slaves(self) -> ApplyResult:
        """5.2: enable Docker tasks on the slaves, one slave at a time, with the steps of chapter 3; tasks keep running.

        Raises ApplyFailed, CheckFailed and GateRefused.
        """
        slaves = self._skip_contained(self.members.managed().having("mesos_slave"))
        if not slaves:
            return ApplyResult(START, self.mode, ())
        if self.mode is Mode.PLAN:
            return self._plan_with_docker(slaves)
        return SlaveDaemon(slaves).start()

    def _skip_contained(self, slaves: Hosts) -> Hosts:
        """Report the slaves that run in a container as skipped. Return the others."""
        answers = slaves.examine(lambda host: daemon_containers(self.site, host, ["mesos_slave"]))
        for host, containers in answers.items():
            if isinstance(containers, dict) and containers:
                skipped(self.mode, host, START, f"{containers['mesos_slave']}; the runbook leaves it as is")
                slaves = slaves.only(*(other.name for other in slaves if other.name != host))
        return slaves

    def _plan_with_docker(self, hosts: Hosts) -> ApplyResult:
        """Plan the slaves as they will be once 5.1 has installed Docker."""
        foreseen = {
            host: replace(slave, docker=True, restarts=slave.restarts or not slave.docker)
            for host, slave in forecast.forecasts(self.site, hosts).items()
        }
        destructive = restarts_end_tasks(foreseen)
        return hosts.apply(
            lambda host: slave_steps.start_steps(
                self.site, host, foreseen[host.name], self.mode, destructive=destructive
            ),
            name=START,
        )

    # 5.3: images

    @section("5.3 load", "Upload the archives and load them")
    def load_images(self) -> ApplyResult:
        """5.3: load every image on the hosts that need it; archives are uploaded where the image is missing.

        Raises ApplyFailed, and ParameterError, before any host is changed, if an archive is missing or does not match
        its SHA-256 in the parameters. Verify mode needs no archive.
        """
        return apply_images(self.hosts("docker"), lambda host: steps.image_steps(self.site, host), {"docker"})

    @section("5.3 images", "The images of each host")
    def show_images(self) -> Table:
        """5.3: show `docker images` of every host, compared with the archives."""
        return tables.images_table(self.site, self.members)

    # 5.3: the app

    @section("5.3", "Run it through Marathon")
    def deploy_app(self) -> ApplyResult | CheckResult:
        """5.3: deploy the 2016 guide's app, or the temporary one, and wait until its instances run.

        Raises ApplyFailed, CheckFailed and GateRefused.
        """
        if not self._has_marathon:
            return skipped(self.mode, DeployedApp.service, f"app {app_id(self.APP)}", NO_MARATHON, routine=True)
        if self._name != self.APP:
            return self._prove("Marathon runs a Docker app", self._start_temporary_app, also=[temporary.IMAGE_TRIAL])
        return DeployedApp(self.site, app_of(self.site, self.APP), gated=True).run(self.mode, self.members.approval)

    @section("5.3 running", "Every instance has its container")
    def check_containers(self) -> CheckResult:
        """5.3, check: the app has all its instances, and each runs in a container on its host."""
        return self._check_app(
            f"every instance of {self._name} runs in a container",
            lambda: checks.in_containers(self._instances, self._read_tasks(), self._list_containers()),
        )

    @section("5.3 ps", "The containers of each host")
    def show_containers(self) -> Table:
        """5.3: show `docker ps` of every host, compared with Marathon's tasks."""
        return tables.containers_table(self.members, self._read_tasks_if_known())

    @section("5.3 logs", "Output of the containers")
    def show_logs(self) -> Table:
        """5.3: show the last lines that each container of the app printed."""
        tasks = self._read_tasks_if_known()
        lines = client.logs_frame(self._read_last_lines(tasks or []))
        unknown = ": unknown, because Marathon does not answer" if tasks is None else ""
        return Table(lines, f"docker logs of {self._name}{unknown}", logs=("last lines",))

    @section("5.3 log", "They print the time")
    def check_app_output(self) -> CheckResult:
        """5.3, check: each container of the app prints the time, as in the 2016 guide."""

        def probe() -> CheckOutcome:
            tasks = self._read_tasks()
            return checks.print_time(self._instances, self._read_last_lines(tasks), tasks)

        return self._check_app(f"every container of {self._name} prints the time", probe, deadline=45.0)

    @section("5.3 own", TITLE)
    def deploy_own_apps(self) -> ApplyResult:
        """Roll out the own apps that need Docker, but no later chapter (`ChapterWithApps.deploy_own_apps`)."""
        return super().deploy_own_apps()

    @section("5.3 findings", "Known failures")
    def show_diagnosis(self) -> Findings:
        """Look for troubles of the hosts and of Docker. The 2016 guide has no such section."""
        return explain(self.members)

    # the parts

    @property
    def _has_marathon(self) -> bool:
        return bool(self.site.having("marathon"))

    @property
    def _name(self) -> str:
        """The app of 5.3: the 2016 guide's, or the temporary one."""
        return self.APP if demonstrates(self.site, self.APP) or not self._has_marathon else temporary.CONTAINER

    @property
    def _instances(self) -> int:
        return int(app_of(self.site, self.APP).get("instances", 1)) if self._name == self.APP else 1

    def _drilled_parameters(self) -> object:
        site = self.site
        images = sorted(image.tag for image in site.images.values())
        version = value_in_use(site, "docker.version")
        return [version, distinct_settings(site, "docker"), value_in_use(site, "mesos.slave.containerizers"), images]

    def _start_temporary_app(self) -> CheckOutcome:
        """Start the temporary app, and keep it in `_temporary`. Not evaluated if no image can run it."""
        if self._image_with_shell is None:
            return CheckOutcome.not_evaluated(NO_IMAGE)
        app = temporary.clock(self.site, self._image_with_shell)
        self._temporary = self._temporary or temporary.TemporaryApp(self.site, app)
        return self._temporary.start()

    @cached_property
    def _image_with_shell(self) -> str | None:
        """The first image of all slaves in which a trial `docker run` finds sh, date and sleep; MySQL's is
        tried last.
        """
        slaves = self.members.having("mesos_slave")
        if (host := next(iter(slaves), None)) is None:
            return None
        needed = [steps.needed_images(self.site, slave) for slave in slaves]
        images = {key: image for key, image in needed[0].items() if all(key in others for others in needed)}
        tags = (images[key].tag for key in sorted(images, key=lambda key: key == self.site.mysql.image))
        return next((tag for tag in tags if temporary.can_run_clock(slaves.only(host.name), tag)), None)

    def _read_tasks(self) -> list[MarathonTask]:
        """Return the app's tasks. Raises ServiceError if Marathon does not answer."""
        return list(map(MarathonTask.of, placed_tasks(self.site, self._name))) if self._has_marathon else []

    def _read_tasks_if_known(self) -> list[MarathonTask] | None:
        """Return the app's tasks. If Marathon does not answer, record that and return None; an apply raises instead."""
        try:
            return self._read_tasks()
        except ServiceError as error:
            record_unavailable(self.mode, error)
            return None

    def _list_containers(self) -> list[client.ContainerRecord]:
        return client.container_records(self.members.examine(client.containers_on))

    def _read_last_lines(self, tasks: list[MarathonTask]) -> dict[client.ContainerRecord, str]:
        """Return the last log lines of the running containers of these tasks, read from their hosts."""
        ids = {task.id for task in tasks}
        return client.last_lines(
            self.members, [container for container in self._list_containers() if container.task in ids]
        )

    def _check_app(self, name: str, probe: Callable[[], CheckOutcome], deadline: float = 60.0) -> CheckResult:
        """Record the check `probe` of the app; the temporary app is started for it. Without Marathon it does
        not apply.
        """
        if not self._has_marathon:
            return self.check(name, lambda: CheckOutcome.not_applicable(NO_MARATHON))
        if self._name == self.APP:
            app = partial(app_of, self.site, self.APP)
            return self.check(name, lambda: self._unless_left_out(probe(), app), deadline)
        return self._prove(name, partial(self._probe_temporary_app, probe), deadline, also=[temporary.IMAGE_TRIAL])

    def _probe_temporary_app(self, probe: Callable[[], CheckOutcome]) -> CheckOutcome:
        """Start the temporary app unless it runs. Return why that failed, or else the outcome of `probe`."""
        running = self._start_temporary_app()
        if not running.holds:
            return running
        return probe()


def explain(hosts: Hosts) -> Findings:
    """Return the troubles of these hosts and of their Docker. Raises nothing."""
    names = [host.name for host in hosts]
    return confirmed_causes(hosts.site, hosts, (Area.HOST, Area.DOCKER), names).findings("Docker")
