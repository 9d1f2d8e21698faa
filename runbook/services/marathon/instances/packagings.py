"""The packagings of Marathon, and the names of its flags.

Sources: Marathon's bin/marathon-framework; `Main.scala`; the options in `src/main/scala` at its tags from 1.1.1 to
1.10.26, and `--help` of 1.1.1. They are listed here because the start script does not support `--help`.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileTree
from runbook.hosts.facts.paths import HostFile
from runbook.services.common.daemon.flag_source import ConfiguredFlag, Edit, FlagSource, is_variable
from runbook.services.common.daemon.launch import DaemonProcess, Launch, LaunchQuery
from runbook.services.common.daemon.unit_file import split_words
from runbook.site import HostParameters, Site

OPTIONS = "/usr/share/marathon/conf/application.ini"
"""From 1.5 on, the start script adds the words in this file to the command line (sbt-native-packager)."""

_COMMAND_PREFIX = "MARATHON_CMD_"

_FLAGS = {
    (1, 3, 6): "kill_retry_max",
    (1, 4): "?enable_metrics ?enable_tracing marathon_store_timeout max_tasks_per_offer_cycle",
    (1, 5): """
        artifact_store event_subscriber http_endpoints http_event_callback_slow_consumer_timeout
        http_event_request_timeout max_tasks_per_offer ±tracing
    """,
    (1, 6): "task_lost_expunge_gc",
    (1, 8): "metrics_averaging_window reporter_datadog reporter_graphite save_tasks_to_launch_timeout",
    (1, 9): "±revive_offers_for_new_apps revive_offers_repetitions",
    (2,): """
        accepted_resource_roles_default_behavior access_control_allow_origin app_info_module_execution_context_size
        assets_path backup_location ±checkpoint decline_offer_duration default_accepted_resource_roles
        default_info_service_execution_context_size default_network_name deployment_manager_request_timeout
        deprecated_features ?disable_http draining_seconds enable_features env_vars_prefix
        event_stream_max_outstanding_messages executor failover_timeout framework_name gpu_scheduling_behavior
        graceful_shutdown_timeout group_manager_execution_context_size group_manager_request_timeout
        group_versions_cache_size ±ha hostname http_address ±http_compression http_credentials
        http_max_concurrent_requests http_port http_realm https_address https_port instance_tracker_num_parallel_loads
        instance_tracker_num_parallel_updates instance_tracker_update_queue_size internal_store_backend
        ±internal_version_caching kill_chunk_size kill_retry_timeout launch_queue_request_timeout
        launch_token_refresh_interval launch_tokens leader_election_backend leader_proxy_connection_timeout
        leader_proxy_max_open_connections leader_proxy_read_timeout ?leader_proxy_ssl_ignore_hostname local_port_max
        local_port_min logging_level logstash ±maintenance_mode master max_actor_startup_time max_apps
        max_concurrent_marathon_health_checks max_instances_per_offer max_parallel_offers max_parallel_status_updates
        max_queued_offers max_queued_root_group_updates max_queued_status_updates max_running_deployments
        ±mesos_authentication mesos_authentication_principal mesos_authentication_secret
        mesos_authentication_secret_file mesos_bridge_name mesos_heartbeat_failure_threshold mesos_heartbeat_interval
        mesos_leader_ui_url ±mesos_offer_constraints mesos_role mesos_user ±metrics ±metrics_datadog
        metrics_datadog_api_key metrics_datadog_host metrics_datadog_port metrics_datadog_protocol
        metrics_datadog_transmission_interval_ms metrics_histogram_reservoir_highest_trackable_value
        ±metrics_histogram_reservoir_reset_periodically metrics_histogram_reservoir_resetting_chunks
        metrics_histogram_reservoir_resetting_interval_ms metrics_histogram_reservoir_significant_digits
        metrics_name_prefix ±metrics_prometheus ±metrics_statsd metrics_statsd_host metrics_statsd_port
        metrics_statsd_transmission_interval_ms min_mesos_offer_constraints_update_interval min_revive_offers_interval
        new_group_enforce_role offer_matching_timeout on_elected_prepare_timeout plugin_conf plugin_dir
        reconciliation_initial_delay reconciliation_interval scale_apps_initial_delay scale_apps_interval
        scheduler_actions_execution_context_size sentry sentry_tags ssl_keystore_password ssl_keystore_path
        storage_compaction_interval storage_compaction_scan_batch_size storage_execution_context_size ±store_cache
        ±suppress_offers task_launch_confirm_timeout task_launch_timeout task_lost_expunge_initial_delay
        task_lost_expunge_interval task_operation_notification_timeout task_reservation_timeout
        task_tracker_request_timeout task_update_request_timeout webui_url zk ±zk_compression zk_compression_threshold
        zk_connection_timeout zk_max_concurrency zk_max_node_size zk_max_versions zk_operation_base_retry_sleep_ms
        zk_operation_max_retries zk_session_timeout zk_timeout
    """,
}
"""The flags by the version that removed them, because an upgrade cannot be undone.

Only a start shows whether a version has a flag yet. `±x` is `--x` or `--disable_x`; `?x` is `--x` or nothing.
"""

_TOGGLES, _BOOLEANS = (frozenset(re.findall(rf"[{mark}](\w+)", " ".join(_FLAGS.values()))) for mark in "±?")


@dataclass(frozen=True, kw_only=True)
class MarathonPackaging(FlagSource):
    """What the packages of all versions share. A switch is a flag without a value, or an empty variable."""

    version: tuple[int, ...]

    prefix = "MARATHON_"
    script = "/usr/(local/|share/marathon/)?bin/marathon"
    programs = ".*/marathon[^/]*/bin/(start|marathon)"
    no_flags = "MARATHON_APP"  # Marathon gives these to its tasks
    exclusive = (
        ("mesos_authentication_secret", "mesos_authentication_secret_file"),
        ("metrics", "enable_metrics"),
        ("tracing", "enable_tracing"),
    )
    needs = (
        ("plugin_dir", "plugin_conf"),
        ("plugin_conf", "plugin_dir"),
        ("mesos_authentication", "mesos_authentication_principal"),
    )

    def list_peers(self, site: Site, host: HostParameters) -> tuple[HostParameters, ...]:
        return tuple(peer for peer in site.having(self.role) if peer.name != host.name)

    @property
    def known(self) -> dict[str, bool]:
        """Whether each flag that this version may have is a switch."""
        words = " ".join(names for removed, names in _FLAGS.items() if self.version < removed)
        return {word.lstrip("±?"): word[0] in "±?" for word in words.split()}

    @property
    def options(self) -> frozenset[str]:
        """The `known` flags in all their spellings."""
        return frozenset({*self.known, *(f"disable_{name}" for name in _TOGGLES & self.known.keys())})

    def switches(self, host: HostFacts, launch: Launch) -> Mapping[str, bool] | None:
        return self.known

    def switch(self, option: str) -> tuple[str, str]:
        name = option.removeprefix("disable_")
        return (name, "false") if name != option and name in _TOGGLES else (option, "true")

    def flag(self, option: str, value: str | None, origin: str, variable: str = "") -> ConfiguredFlag:
        return super().flag(option, value or None, origin, variable)

    def read_as_flag(self, variable: str) -> str | None:
        return super().read_as_flag(variable.replace(_COMMAND_PREFIX, self.prefix, 1))

    def of_process(self, process: DaemonProcess) -> list[ConfiguredFlag]:
        """Return the flags of a running Marathon, from its variables and its command line."""
        # It may be of another version than the package, so MARATHON_CMD_* counts as its command line in all of them.
        passed = [flag for flag in super().of_process(process) if flag.variable.startswith(_COMMAND_PREFIX)]
        words = [replace(flag, origin="its command line", variable="") for flag in passed]
        return [*super().of_process(process), *words, *self.of_words(process.arguments, "its command line")]

    def of_arguments(self, launch: Launch) -> list[ConfiguredFlag]:
        """Return the flags that the unit or a wrapper passes to the start script."""
        start = launch.next_start
        return self.of_words(start.arguments, start.place) if start else []

    def spelled(self, name: str, value: str | None) -> tuple[str, str | None]:
        """Return the option for a flag, and its value: empty for a switch, None if it must not be set."""
        if name in _TOGGLES and value in ("true", "false"):
            return name if value == "true" else f"disable_{name}", ""
        if name in _BOOLEANS and value in ("true", "false"):
            return name, "" if value == "true" else None
        return name, value

    def as_variable(self, name: str, value: str | None, path: str, like: str = "") -> Edit:
        """Return the edit that sets a flag as `MARATHON_NAME` in `path`; as `MARATHON_CMD_NAME` if `like` is such."""
        option, text = self.spelled(name, value)
        prefix = _COMMAND_PREFIX if like.startswith(_COMMAND_PREFIX) else self.prefix
        variable = name if is_variable(name) else prefix + option.upper()
        return Edit(name, None if text is None else value, path, variable, text or "")


@dataclass(frozen=True, kw_only=True)
class MarathonDirectory(MarathonPackaging):
    """Up to 1.3.6: the script puts each file of the directory, and each variable `MARATHON_NAME`, on the command line.

    Marathon exits if both set the same flag. Without `--master` or `--zk`, the script derives them from /etc/mesos/zk.
    """

    def assigned(self, host: HostFacts, launch: Launch) -> Iterator[ConfiguredFlag]:
        yield from self.of_variables(launch)
        yield from self.of_files(host)
        yield from self.of_arguments(launch)

    def files_on(self, host: HostFacts) -> list[HostFile]:
        """Return the flag files of a host, without links and what lies below them."""
        # The script runs `find -type f`, which follows no link.
        entries = host.value(FileTree(self.directory)) if self.directory else None
        links = tuple(f"{entry.path}/" for entry in entries or () if entry.is_link)
        return [file for file in super().files_on(host) if not f"{file.path}/".startswith(links)]

    def flag_of(self, variable: str, value: str = "1") -> str | None:
        return self.read_as_flag(variable)

    def fallback(self, name: str, mesos_url: str) -> str | None:
        return {"master": mesos_url, "zk": f"{mesos_url.rpartition('/')[0]}/marathon"}.get(name)

    def home(self, name: str, value: str | None) -> Edit:
        """Return the edit that sets a flag in its own file (`?name` for a switch), or a variable in the defaults."""
        if is_variable(name):
            return self.as_variable(name, value, self.defaults[-1])
        option, text = self.spelled(name, value)
        path = f"{self.directory}/{'?' if text == '' else ''}{option}"
        return Edit(name, None if text is None else value, path, text=text or "")

    def direct_prefix(self, program: str) -> str | None:
        return self.prefix if program.endswith("/bin/start") else None  # the script of the tarball


@dataclass(frozen=True, kw_only=True)
class MarathonCommandVariables(MarathonDirectory):
    """1.3.7 to 1.4: the same files, but the script passes all flags on as `MARATHON_CMD_NAME`, which Marathon reads."""

    def direct_prefix(self, program: str) -> str | None:
        return super().direct_prefix(program) or _COMMAND_PREFIX


@dataclass(frozen=True, kw_only=True)
class MarathonVariables(MarathonPackaging):
    """From 1.5 on: Marathon reads `MARATHON_NAME` itself, and nothing reads the directory."""

    def assigned(self, host: HostFacts, launch: Launch) -> Iterator[ConfiguredFlag]:
        yield from self.of_variables(launch)
        yield from self.of_words(
            split_words(re.sub(r"(?m)^\s*(#|-[DJ]).*", "", launch.files.get(OPTIONS, ""))), OPTIONS
        )
        yield from self.of_arguments(launch)

    def home(self, name: str, value: str | None) -> Edit:
        return self.as_variable(name, value, self.defaults[-1])

    @property
    def query(self) -> LaunchQuery:
        return replace(super().query, files=(*self.defaults, OPTIONS))
