"""Keep a member that left from coming back, and a new one from joining with data of its own. Nothing is deleted."""

import posixpath
from dataclasses import replace
from functools import partial

from runbook._util.shell_text import sh
from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.services.common.daemon.flags import Flags
from runbook.services.mesos.flags import MASTER, replicated_log
from runbook.services.mesos.flags import directories as mesos_directories
from runbook.services.mesos.master.guards import before_stop_of_master
from runbook.services.mesos.master.steps import QUORUM_FILE
from runbook.services.zookeeper import boot
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.config import ZooCfg, myid_path
from runbook.services.zookeeper.member import entries
from runbook.site import Site
from runbook.steps import Absent, Command, Service


def zookeeper_data(site: Site) -> str:
    """Return the directory with the snapshots of a member."""
    return f"{site.zookeeper.data_dir}/version-2"


def data_directories(site: Site, host: str, config: ZooCfg) -> tuple[str, ...]:
    """Return the directories with the snapshots and the transaction logs of the member with this zoo.cfg.

    The logs are below `dataLogDir` if that is set. Logs without their snapshots are as harmful as both together: the
    member replays them at its start (FileTxnSnapLog.java). Raises StepFailed if the place of the logs is unknown.
    """
    site = site.on(host)
    logs = config.values.get("dataLogDir") or site.zookeeper.data_dir
    if not posixpath.isabs(logs):
        raise StepFailed(
            f"{host}: zoo.cfg has dataLogDir={logs}, which depends on the directory in which ZooKeeper is started",
            "write an absolute path in zoo.cfg, then repeat this command",
        )
    return tuple(dict.fromkeys((zookeeper_data(site), posixpath.normpath(f"{logs}/version-2"))))


def retired_member(
    site: Site, record: str, directories: tuple[str, ...] = (), afresh: Afresh = Cluster
) -> tuple[FactStep, ...]:
    """Return the steps that stop a member of ZooKeeper for good: it does not start without its myid.

    It stops only if the members of `site` have a quorum of their own; `afresh` makes the readings of that check.
    `directories` are its `data_directories`; by default it has only that of the snapshots.
    """
    stopped = replace(zookeeper.service(site, afresh=afresh), running=False)
    set_aside = (_build_set_aside_step(directory, record) for directory in directories or [zookeeper_data(site)])
    disabled = (boot.disabled(),) if site.zookeeper.start_at_boot else ()
    return stopped, *disabled, Absent(myid_path(site)), *set_aside


def fenced_master(site: Site, record: str, work_dir: str = "") -> tuple[FactStep, ...]:
    """Return the steps that stop a master for good: without its file `quorum`, it cannot be started by hand.

    It stops only if the other masters on the hosts of `site` keep their quorum. `work_dir`: the one that it uses.
    """
    stopped = Service(MASTER, running=False, enabled=False, has_guards=True, guard=partial(before_stop_of_master, site))
    return (
        stopped,
        Absent(QUORUM_FILE),
        _build_set_aside_step(replicated_log(work_dir or site.mesos.master.work_dir), record),
    )


def master_work_dirs(hosts: Hosts) -> dict[str, str]:
    """Return the work_dir of the master on each host. Raises StepFailed if one is unknown or has another unit."""
    work_dir, paths = mesos_directories(hosts.site, MASTER, "work_dir"), {}
    for host, flags in Flags.ask(work_dir.source, hosts).items():
        try:
            flags.require_own_unit()
            (paths[host],) = work_dir.of(flags, host)
        except StepFailed as error:
            raise StepFailed(f"{host}: {error.message}", error.hint) from error
    return paths


def _build_set_aside_step(path: str, record: str) -> FactStep:
    aside = f"{path}.{record}"
    return Command(f"set {path} aside", sh(t"[ ! -e {path} ]"), sh(t"mv -T {path} {aside}"))


def require_empty(hosts: Hosts, directory: str) -> None:
    """Raise StepFailed if a joining host has data in `directory`, which could replace that of the cluster."""
    for host, files in hosts.examine_checked(lambda host: entries(host, directory)).items():
        if files:
            raise StepFailed(
                f"{host}: {directory} has data, but a new member must start without any",
                "make sure that no other cluster uses this data or counts on its daemon; then stop the daemon there "
                "if it runs, move the directory away, and repeat this command",
            )
