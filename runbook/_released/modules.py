"""Every module of an earlier release that is not where it was. Its old path imports the very same module."""

from __future__ import annotations

_PACKAGES = {
    "runbook.remote.ssh": (
        "channels connection heartbeat host_certificates identities known_hosts login port_forward proxy "
        "relay routed_kazoo routes session shell streams sudo transport tunnel uploads"
    ),
    "runbook.remote.engine": "engine=run choices fetching guarding prediction step targets waves",
    "runbook.remote.gates": "gates=approval consent gate_dialog=dialog gate_request=request",
    "runbook.export.reading": (
        "reading=common app_ports apps balancers known_secrets listening pods sources survey unmatched"
    ),
    "runbook.export.kubernetes": (
        "kubernetes=writer kubernetes_data=data kubernetes_network=network kubernetes_placement=placement "
        "kubernetes_pod=pod"
    ),
    "runbook.export.compose": "compose=writer compose_data=data compose_network=network compose_options=options",
    "runbook.export.report": "report=result acceptance overview",
    "runbook.rollout.approvals": "approving last_plan reviewed_plan terminal",
    "runbook.rollout.kernels": (
        "engine execution fork_server forked_kernels jupyter_environment kernel kernel_app kernelspecs"
    ),
    "runbook.rollout.locks": "holder lock lock_files",
    "runbook.rollout.resuming": "resuming=attempts interval left_out scope",
    "runbook.operations.backup.apps": "apps=part app_restore=restore service_ports",
    "runbook.operations.backup.data": "data=part data_directory=directory data_saving=saving data_summary=summary",
    "runbook.operations.backup.database": (
        "database=part database_holding=holding database_plan=plan database_reading=reading "
        "database_restoring=restoring database_saved=saved database_saving=saving database_staging=staging "
        "database_switch=switch"
    ),
    "runbook.operations.backup.registry": (
        "registry=part registry_drift=drift registry_entries=entries registry_repair=repair"
    ),
    "runbook.operations.backup.znodes": (
        "znodes=part scratch_zookeeper znode_pipeline=pipeline znode_summary=summary znode_tree=tree"
    ),
    "runbook.services.common.daemon": (
        "daemon=steps addresses configured daemon_drift=drift directories fitting=writing flag_directory flags launch "
        "protection spellings start_script znodes"
    ),
    "runbook.services.common.http": "http=client routed_pools",
    "runbook._util": ("concurrency exit_handlers hashing interactive names paths sockets stdio wording"),
    "runbook.pages": ("board console"),
    "runbook.services.marathon.apps": (
        "app_chapter=chapter app_data=data capacity completeness deployments diagnose fit images listing own_apps "
        "recovery rollback room shared_data stranded temporary validity waiting"
    ),
    "runbook.services.marathon.daemon": ("checks framework log_causes packagings restore_guard stalls steps"),
    "runbook.services.mesos.master": ("weights"),
    "runbook.services.mesos.slave": (
        "forecast maintenance packaging reset sandbox slave_info=info slave_tasks=tasks slaves=rolling"
    ),
}
"""The modules that each package took from its parent; as `old=new` where the name has changed too."""

_SUBMODULES = {
    "runbook.board": (
        "actions app_page chapter charts charts_view connections health labels markup output page readers rows served"
        " sources state table"
    ),
    "runbook.console": ("chapter markup page repository search served"),
}
"""The modules that have moved with their package."""


def _map_moved_modules() -> dict[str, str]:
    """Return the present path of each module in `_PACKAGES` and `_SUBMODULES`, by its old path."""
    paths = {}
    for package, modules in _PACKAGES.items():
        parent = package.rpartition(".")[0]
        for entry in modules.split():
            old, _, new = entry.partition("=")
            paths[f"{parent}.{old}"] = f"{package}.{new or old}"
    for package, modules in _SUBMODULES.items():
        for module in modules.split():
            paths[f"{package}.{module}"] = f"{paths[package]}.{module}"
    return paths


MODULES = _map_moved_modules() | {
    "runbook.export.literals": "runbook.secrets.literals",
    "runbook.export.secret_words": "runbook.secrets.words",
    "runbook.export.reading.literals": "runbook.secrets.literals",
    "runbook.export.reading.secret_words": "runbook.secrets.words",
    "runbook.operations.cluster_check.baseline": "runbook.causes.baseline",
    "runbook.operations.cluster_check.thresholds": "runbook.causes.thresholds",
    "runbook.services.marathon.apps": "runbook.services.marathon.definitions",
    "runbook.operations.status": "runbook.services.overview.status",
    "runbook.remote.read_ahead": "runbook._released.steps",
    "runbook.services.common.daemon.fitting": "runbook.services.common.daemon.writing",
    "runbook.services.docker.declared": "runbook.services.docker.writing",
}
"""The present path of each old one. Where the old path is a package now, that package has the module's names."""

NOW_PACKAGES = _PACKAGES.keys() & MODULES.keys()
"""The old modules whose path is that of a package now."""


def _qualify_modules(package: str, modules: str) -> tuple[str, ...]:
    return tuple(f"{package}.{module}" for module in modules.split())


_MARATHON, _MESOS = "runbook.services.marathon", "runbook.services.mesos"
_DAEMON, _ZOOKEEPER = "runbook.services.common.daemon", "runbook.services.zookeeper"

SPLIT = {
    "runbook.rollout.progress": _qualify_modules("runbook.rollout.progress", "channel lines log"),
    f"{_DAEMON}.flags": _qualify_modules(_DAEMON, "costs drift"),
    f"{_DAEMON}.writing": _qualify_modules(_DAEMON, "desired refusals"),
    f"{_ZOOKEEPER}.config": _qualify_modules(_ZOOKEEPER, "running"),
    f"{_ZOOKEEPER}.settings": _qualify_modules(_ZOOKEEPER, "writing"),
    "runbook.operations.operation": ("runbook.operations.completeness",),
    "runbook.chapter": _qualify_modules("runbook.running", "sections opening record ending"),
    "runbook.remote.engine.step": ("runbook.remote.engine.probing",),
    f"{_MARATHON}.daemon.checks": _qualify_modules(_MARATHON, "apps.checks daemon.restore_guard"),
    f"{_MESOS}.chapter": _qualify_modules(_MESOS, "master.chapter slave.chapter"),
    f"{_MESOS}.checks": _qualify_modules(_MESOS, "master.checks slave.checks"),
    f"{_MESOS}.guards": _qualify_modules(_MESOS, "master.guards slave.guards"),
    f"{_MESOS}.steps": _qualify_modules(_MESOS, "master.steps slave.steps"),
    f"{_MESOS}.slave.forecast": _qualify_modules(_MESOS, "slave.effect slave.registration"),
    f"{_MESOS}.slave.reset": _qualify_modules(_MESOS, "steps"),
    f"{_MESOS}.slave.rolling": _qualify_modules(_MESOS, "slave.steps slave.checks slave.offers"),
}
"""The modules that have taken names from an old one. It still has them all, whether its file remains or not."""
