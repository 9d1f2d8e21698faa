"""The files that the daemons of Mesos read, and the step that compares a daemon with them. Forecasts plan it."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from runbook.remote.engine.step import Step
from runbook.remote.ssh.shell import quote
from runbook.services.common.daemon.addresses import connection_file
from runbook.services.common.daemon.steps import AllowUnitStart, ConfiguredDaemon
from runbook.services.mesos.flags import LISTS, MASTER, SLAVE, ListFlag, flag_source, program_of, slave_flags
from runbook.site import HostParameters, MesosMasterParameters, MesosSlaveParameters, Site
from runbook.steps import Absent, Directory, File, Lines
from runbook.steps.files import shell_variables


def parameters_of(site: Site, program: str) -> MesosMasterParameters | MesosSlaveParameters:
    """Return the parameters of mesos-master or of mesos-slave."""
    return site.mesos.master if program == MASTER else site.mesos.slave


def files_among(steps: Sequence[Step]) -> list[File | Lines | Absent | ListFlag]:
    """Return the steps that are about one file each."""
    return [step for step in steps if isinstance(step, File | Lines | Absent | ListFlag)]


def daemon(
    site: Site, program: str, files: Sequence[Step], kind: Callable[..., ConfiguredDaemon] = ConfiguredDaemon
) -> ConfiguredDaemon:
    """Return the step of `kind` that keeps a program running with `files`. It has neither a gate nor a guard."""
    # The directory is watched too: its modification time shows that a flag was removed.
    paths = [step.path for step in files_among(files)]
    parameters = parameters_of(site, program)
    return kind(
        program,
        restart_if_newer=(f"/etc/{program_of(site, program)}", *paths),
        package=site.mesos.package,
        own_drop_ins=(AllowUnitStart(program).path,),
        allowed_drop_ins=parameters.allowed_drop_ins,
        flags=flag_source(program, site),
        allowed=frozenset(parameters.allowed_flags),
    )


def defaults(name: str, **variables: str) -> Lines:
    """Return the step that sets variables in `/etc/default/NAME`."""
    return shell_variables(f"/etc/default/{name}", variables)


def slave_settings(site: Site, host: HostParameters, *, docker: bool) -> tuple[Step, ...]:
    """Return the steps that write the configuration of a slave: its flags, ZooKeeper, and log directory."""
    program = site.mesos.slave_program
    directory = f"/etc/{program}"
    files: list[Step] = [] if program == SLAVE else [Directory(directory)]  # Apache's package does not contain it
    for name, value in slave_flags(site, host, docker=docker).items():
        path = f"{directory}/{name}"
        files.append(ListFlag(path, value) if name in LISTS else File(path, f"{value}\n"))
    return (
        *connection_file(site),
        defaults(program, MASTER="`cat /etc/mesos/zk`"),
        defaults("mesos", LOGS=quote(site.mesos.master.log_dir)),
        *files,
    )
