"""Keep a member that left from coming back, and a new one from joining with data of its own. Nothing is deleted."""

from __future__ import annotations

from dataclasses import replace

from runbook.errors import StepFailed
from runbook.remote.hosts import Hosts
from runbook.remote.shell import quote
from runbook.remote.step import Step
from runbook.services.mesos.flags import MASTER
from runbook.services.mesos.steps import QUORUM_FILE, replicated_log
from runbook.services.zookeeper import steps as zookeeper
from runbook.site import Site
from runbook.steps import Absent, Command, Service


def zookeeper_data(site: Site) -> str:
    """Return the directory with the snapshots of a member."""
    return f"{site.zookeeper.data_dir}/version-2"


def retired_member(site: Site, record: str) -> tuple[Step, ...]:
    """Return the steps that stop a member of ZooKeeper for good: it does not start without its myid."""
    stopped = replace(zookeeper.service(site), running=False)
    return stopped, Absent(zookeeper.myid_path(site)), _set_aside(zookeeper_data(site), record)


def fenced_master(site: Site, record: str) -> tuple[Step, ...]:
    """Return the steps that stop a master for good: without its file `quorum`, it cannot be started by hand."""
    stopped = Service(MASTER, running=False, enabled=False)
    return stopped, Absent(QUORUM_FILE), _set_aside(replicated_log(site.mesos.master.work_dir), record)


def _set_aside(path: str, record: str) -> Step:
    return Command(f"set {path} aside", f"[ ! -e {quote(path)} ]", f"mv -T {quote(path)} {quote(f'{path}.{record}')}")


def require_empty(hosts: Hosts, directory: str) -> None:
    """Raise StepFailed if a joining host has data in `directory`, which could replace that of the cluster."""
    for host, files in hosts.run_checked(f"[ ! -d {quote(directory)} ] || ls {quote(directory)}").items():
        if files:
            raise StepFailed(
                f"{host}: {directory} has data, but a new member must start without any",
                "stop the daemon there if it runs, move the directory away, and run this again",
            )
