"""The steps that configure a host as an instance of Marathon (document 4.1 and 4.2).

The package reads flags from two places. Every file below /etc/marathon/conf whose name does not begin with a dot
becomes `--NAME CONTENT` (`?NAME` becomes `--NAME`), and every variable `MARATHON_NAME` becomes `--name VALUE`. Marathon
exits if a flag is unknown or is given in both places.

The document writes three of these files, but does not set `LIBPROCESS_IP`, the address to which the masters send their
answers. Without this variable, Marathon announces the address to which the host's own name resolves. On many hosts that
is the loopback address, and the framework is never registered.

Sources: Marathon's bin/marathon-framework; its 'Command Line Flags', from 1.1 to 1.4 (the packages from 1.5 on do not
read the directory).
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from runbook.errors import StepFailed
from runbook.facts import Found, HostFacts
from runbook.facts.daemons import replaced_libraries
from runbook.facts.fact import AnyFact
from runbook.facts.files import PathStatus
from runbook.facts.packages import InstalledPackage
from runbook.facts.system import Platform
from runbook.remote.checks import Precondition
from runbook.remote.diff import Differences
from runbook.remote.engine.step import Change, Step, host_of
from runbook.remote.hosts import Hosts
from runbook.remote.results import ApplyResult
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.common.daemon.drift import DaemonPaths, StrayDaemons
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.common.daemon.flags import Flags, FlagSource, ForeignFlags
from runbook.services.common.daemon.protection import AsksForCredentials, UrlVariables, url_file, with_digest
from runbook.services.common.daemon.steps import ConfiguredDaemon
from runbook.services.common.daemon.znodes import MARATHON, MESOS, ZnodeFlag
from runbook.services.common.deployments import before_interruption
from runbook.services.marathon import restore_guard, stalls
from runbook.services.marathon.apps import minor_version
from runbook.services.versions.order import UpgradeOrder
from runbook.services.versions.steps import MarathonPackage
from runbook.site import HostParameters, Site
from runbook.site.files import UNKNOWN_SHA256
from runbook.site.schema import ArtifactParameters
from runbook.steps import Absent, Directory, File, Lines, Rpm
from runbook.steps.files import shell_variables
from runbook.steps.services import starts
from runbook.steps.units import PackagedUnit

PROGRAM = "marathon"
"""The name of the unit, of the program in logs, and of the role."""
CONF = "/etc/marathon/conf"
DEFAULTS = "/etc/default/marathon"
ENVIRONMENT = "/etc/sysconfig/marathon"
"""The unit's EnvironmentFile up to 1.4, which is optional."""
OPTIONS = "/usr/share/marathon/conf/application.ini"
"""From 1.5 on, the start script adds the words in this file to the command line (sbt-native-packager)."""
PORT = 8080
"""Marathon's default port."""
_VARIABLES_ONLY = (1, 5)
"""The first version whose package does not read `CONF`."""
_WRITTEN = frozenset({"master", "zk", "hostname", "http_port"})
"""The flags that the runbook writes."""
_NAMES, _WORD = "java|marathon", "mesosphere[.]marathon[.]Main|/usr/.*/marathon|.*/marathon[^/]*[.]jar"
"""The name of Marathon's process, and one of its arguments."""
_DIGESTS = {"master": "mesos.zk_digest", "zk": "marathon.zk_digest"}
"""The parameter with the credentials in the URL of each flag."""
CREDENTIALS = ("http_credentials", "MESOSPHERE_HTTP_CREDENTIALS")
"""The flag and the variable that make Marathon ask for credentials. A plugin can do so too."""


def install(site: Site, order: UpgradeOrder | None = None) -> Rpm:
    """Return the step that installs the package from its RPM file (4.1).

    Replacing another version is an upgrade, with the preconditions of `order`.
    Without an entry under `artifacts`, the step only accepts the installed package.
    """
    unknown = ArtifactParameters.model_construct(file=Path(f"{site.marathon.artifact}.rpm"), sha256=UNKNOWN_SHA256)
    artifact = site.artifacts.get(site.marathon.artifact, unknown)
    order = order or UpgradeOrder(site, "marathon")
    return MarathonPackage(site.marathon.package, site.marathon.version, artifact.file, artifact.sha256, order=order)


def needs_no_file(site: Site, host: HostFacts) -> bool:
    """Return whether a host has Marathon without an RPM file from this machine, and no step would install one.

    That is so for the RPM in the parameters' version, and for any Marathon that does not come from an RPM.
    """
    artifact = site.artifacts.get(site.marathon.artifact)
    if artifact is not None and artifact.sha256 != UNKNOWN_SHA256:
        return False
    package, platform = host[InstalledPackage(site.marathon.package)], host[Platform()]
    if not isinstance(package, Found):
        return flag_source(site).query.read(host).process is not None
    has_other_packages = isinstance(platform, Found) and platform.value.package_manager != "rpm"
    return has_other_packages or package.value.version == site.marathon.version


def settings(site: Site, host: HostParameters) -> tuple[Step, ...]:
    """Return the steps that write the flags of 4.2, and the address at which the masters reach the framework.

    Packages from 1.5 on read variables only. They run Marathon as a separate user, which would also run the tasks if
    `mesos_user` were not set to root. That flag is left alone if `allowed_flags` has it.
    """
    marathon = site.marathon
    libprocess = {"LIBPROCESS_IP": ip_of(host), "LIBPROCESS_PORT": str(marathon.libprocess_port or "")}
    urls = {
        "master": with_digest(site.mesos_zk, site.mesos.zk_digest),
        "zk": with_digest(site.marathon_zk, marathon.zk_digest),
    }
    if not reads_directory(site):
        flags = urls | {"hostname": host.address, "http_port": str(marathon.http_port)}
        if {"mesos_user", "MARATHON_MESOS_USER"}.isdisjoint(marathon.allowed_flags):
            flags["mesos_user"] = "root"
        variables = {f"MARATHON_{name.upper()}": shlex.quote(value) for name, value in flags.items()}
        digests = tuple((f"MARATHON_{name.upper()}", parameter) for name, parameter in _DIGESTS.items())
        return (UrlVariables(DEFAULTS, shell_variables(DEFAULTS, variables | libprocess).lines, digests),)
    port = f"{CONF}/http_port"
    return (
        Directory(CONF),
        *(url_file(f"{CONF}/{name}", url, _DIGESTS[name]) for name, url in urls.items()),
        File(f"{CONF}/hostname", f"{host.address}\n"),
        Absent(port) if marathon.http_port == PORT else File(port, f"{marathon.http_port}\n"),
        shell_variables(DEFAULTS, libprocess),
        FlagDirectory(flag_source(site), known=FLAGS, written=_WRITTEN),
    )


def reads_directory(site: Site) -> bool:
    """Whether the package turns the files in /etc/marathon/conf into flags, as versions up to 1.4 do."""
    return minor_version(site.marathon.version) < _VARIABLES_ONLY


def place_of(flag: str, version: str) -> str:
    """Return where a package of this version has a flag: its file, or its variable."""
    return f"{CONF}/{flag}" if minor_version(version) < _VARIABLES_ONLY else f"MARATHON_{flag.upper()} in {DEFAULTS}"


def flag_source(site: Site) -> FlagSource:
    """Return the places from which Marathon gets its flags.

    Up to 1.4 the start script reads the variables, from 1.5 on the program itself. From 1.3.7 to 1.4 the script passes
    all flags on in variables (bin/marathon-framework, `cmd_to_env`; Main.scala, `EnvPrefix`).
    """
    directory = reads_directory(site)
    own = {"LIBPROCESS_IP", "LIBPROCESS_PORT"}
    if not directory:
        own |= {f"MARATHON_{name}" for name in ("MASTER", "ZK", "HOSTNAME", "HTTP_PORT", "MESOS_USER")}
    return FlagSource(
        unit=PROGRAM,
        directory=CONF if directory else "",
        defaults=(ENVIRONMENT, DEFAULTS) if directory else (DEFAULTS,),
        prefix="MARATHON_",
        script="/usr/(local/|share/marathon/)?bin/marathon",
        own=_WRITTEN,
        own_variables=frozenset(f"{DEFAULTS}:{name}" for name in own),
        separate=directory,
        ignored="MARATHON_APP",
        variables_only=not directory,
        names=_NAMES,
        word=_WORD,
        programs=".*/marathon[^/]*/bin/(start|marathon)",
        options="" if directory else OPTIONS,
        implied={"http_port": str(PORT)},
        znodes={"master": MESOS, "zk": MARATHON},
        passed_as="MARATHON_CMD_",
        environment_files=(ENVIRONMENT,),
    )


def drift(site: Site) -> tuple[Step, ...]:
    """Return the steps that report changes made by others to the unit, flags, permissions and processes."""
    paths: tuple[str, ...] = ("/etc/default", DEFAULTS)
    paths += (CONF.rpartition("/")[0], CONF, ENVIRONMENT) if reads_directory(site) else (OPTIONS,)
    protected = AsksForCredentials(flag_source(site), (*CREDENTIALS, "plugin_conf"), "marathon.credentials")
    return (
        *([protected] if site.marathon.credentials else []),
        PackagedUnit(PROGRAM, site.marathon.package, (restore_guard.DROP_IN,), allowed=site.marathon.allowed_drop_ins),
        ForeignFlags(flag_source(site), frozenset(site.marathon.allowed_flags)),
        DaemonPaths(PROGRAM, paths, directories=(CONF,) if reads_directory(site) else ()),
        StrayDaemons(PROGRAM, _NAMES, _WORD),
    )


@dataclass(frozen=True)
class MarathonService(ConfiguredDaemon):
    """Marathon's daemon. It is also restarted if it has stalled, or an upgrade of Mesos has replaced its library.

    `only_if_stalled`: for nothing else, and only if the restart activates no other change.
    `awaits_mesos`: for a plan; an earlier chapter will replace the library.
    """

    only_if_stalled: bool = field(default=False, kw_only=True)
    awaits_mesos: bool = field(default=False, kw_only=True)
    urls: tuple[tuple[str, str], ...] = field(default=(), kw_only=True)
    """The desired value of `master` and `zk`. With another `zk`, Marathon would come back without its apps."""
    host: HostParameters | None = field(default=None, kw_only=True, compare=False, repr=False)
    """Resolves the names in these URLs."""

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        differences = super().compare(state, pending)
        if not self.only_if_stalled or differences.keys() == {"election"}:
            return differences
        if "election" not in differences:
            return {}
        raise StepFailed(
            f"marathon has stalled, but a restart would also change its {', '.join(differences.keys() - {'election'})}",
            "review that in a plan of chapter 4, and apply it or run `systemctl restart marathon` there",
        )

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (*super().needed_facts, PathStatus(restore_guard.DROP_IN))

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        host, change = host_of(state), super().plan(state, pending)
        if change and starts(change) and host.value(PathStatus(restore_guard.DROP_IN)) is not None:
            message = f"a restore of Marathon's znodes has not finished: {restore_guard.DROP_IN} blocks its start"
            raise StepFailed(message, restore_guard.HINT)
        if change and "restart" in change.actions:
            self._require_same_znodes(replace(Flags.read(self.flags, host), host=self.host), pending)
        return change

    def _require_same_znodes(self, flags: Flags, pending: frozenset[str]) -> None:
        for name, url in self.urls:
            ZnodeFlag(flags, name, url).require_same(changes=True)
            place = f"{CONF}/{name}" if self.flags.directory else DEFAULTS
            if place not in pending:
                flags.require_same_znode(name, url)

    def _runs_differently(self, host: HostFacts) -> dict[str, tuple[str, str]]:
        stall = {"election": ("stalled since its ZooKeeper session expired", "can be elected")}
        return super()._runs_differently(host) | (stall if stalls.is_stalled(host) else {})

    def _stale(self, host: HostFacts, pending: frozenset[str]) -> list[str]:
        reasons = super()._stale(host, pending)
        if replaced_libraries(host, self.unit_on(host).main_pid, "libmesos-"):
            reasons.append("libmesos")
        elif self.awaits_mesos:
            reasons.append("libmesos, once chapter 2 or 3 has replaced it")
        return reasons


def service(site: Site, host: HostParameters, hosts: Hosts | None = None) -> MarathonService:
    """Return the step that runs Marathon with its current configuration. Tasks continue to run during a restart.

    A start is refused unless its version fits the cluster and its state is whole, and a restart while a deployment
    runs. `hosts`: open connections, for these checks.
    """

    def conditions(_: str, change: Change) -> list[Precondition]:
        return [*restore_guard.before_start(site, change), *before_interruption(site, change)]

    paths = (step.path for step in settings(site, host) if isinstance(step, File | Absent | Lines | Directory))
    return MarathonService(
        PROGRAM,
        guard=UpgradeOrder(site, "marathon", hosts, conditions),
        has_guards=True,
        restart_if_newer=tuple(paths),
        package=site.marathon.package,
        allowed_drop_ins=site.marathon.allowed_drop_ins,
        flags=flag_source(site),
        urls=(("master", site.mesos_zk), ("zk", site.marathon_zk)),
        host=host,
        allowed=frozenset(site.marathon.allowed_flags),
    )


def restart_stalled(hosts: Hosts) -> ApplyResult | None:
    """Restart the instances on these hosts that have stalled (`stalls`). Return the result; None if there are none.

    No restart waits for the instance to answer: while another stalled one is left, there may be no leader.
    Raises ApplyFailed, CheckFailed and GateRefused.
    """

    def restart(host: HostParameters) -> list[Step]:
        return [replace(service(hosts.site, host, hosts), only_if_stalled=True)]

    stalled = stalls.stalled_hosts(hosts)
    return hosts.only(*stalled).apply(restart, name="restart stalled instances") if stalled else None


_SWITCHES = """
checkpoint ha http http_compression leader_proxy_ssl_ignore_hostname mesos_authentication metrics
revive_offers_for_new_apps store_cache tracing zk_compression
"""
_OPTIONS = """
access_control_allow_origin artifact_store assets_path backup_location decline_offer_duration
default_accepted_resource_roles default_network_name enable_features env_vars_prefix
event_stream_max_outstanding_messages event_subscriber executor failover_timeout framework_name hostname http_address
http_credentials http_endpoints http_event_callback_slow_consumer_timeout http_event_request_timeout
http_max_concurrent_requests http_port http_realm https_address https_port internal_store_backend kill_chunk_size
kill_retry_timeout launch_queue_request_timeout launch_token_refresh_interval launch_tokens leader_election_backend
leader_proxy_connection_timeout leader_proxy_read_timeout local_port_max local_port_min logging_level logstash
marathon_store_timeout master max_actor_startup_time max_apps max_instances_per_offer max_parallel_status_updates
max_queued_root_group_updates max_queued_status_updates max_running_deployments max_tasks_per_offer
max_tasks_per_offer_cycle mesos_authentication_principal mesos_authentication_secret mesos_authentication_secret_file
mesos_bridge_name mesos_heartbeat_failure_threshold mesos_heartbeat_interval mesos_leader_ui_url mesos_role mesos_user
min_revive_offers_interval offer_matching_timeout on_elected_prepare_timeout plugin_conf plugin_dir
reconciliation_initial_delay reconciliation_interval reporter_datadog reporter_graphite revive_offers_repetitions
save_tasks_to_launch_timeout scale_apps_initial_delay scale_apps_interval ssl_keystore_password ssl_keystore_path
task_launch_confirm_timeout task_launch_timeout task_lost_expunge_gc task_lost_expunge_initial_delay
task_lost_expunge_interval task_operation_notification_timeout task_reservation_timeout task_tracker_request_timeout
task_update_request_timeout webui_url zk zk_compression_threshold zk_max_node_size zk_max_versions zk_session_timeout
zk_timeout
"""
FLAGS = frozenset(
    [*_OPTIONS.split(), *(f"{prefix}{name}" for name in _SWITCHES.split() for prefix in ("", "disable_", "enable_"))]
)
"""The flags of Marathon 1.1 to 1.4. They are listed here because the start script does not support `--help`."""
