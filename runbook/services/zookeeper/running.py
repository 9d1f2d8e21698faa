"""What the hosts of the members show over SSH: the process, its id, and the member lists on disk and in force."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, replace

from runbook.concurrency import poll
from runbook.errors import ServiceError, StepFailed
from runbook.remote.hosts import Hosts
from runbook.remote.probes import COMMAND_OF, values
from runbook.remote.ssh.shell import facts, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.machines import MachineReport
from runbook.services.zookeeper import process
from runbook.services.zookeeper.checks import Ensemble, EnsembleMember
from runbook.services.zookeeper.client import four_letter_word
from runbook.services.zookeeper.config import (
    PROCESS,
    ZooCfg,
    could_split,
    myid_path,
    names_probe,
    pid_file,
    running_differences,
    server_lines,
    zoo_cfg_path,
)
from runbook.site import HostParameters, Site
from runbook.steps import CommandService
from runbook.steps.move_me import started_at


def of_dynamic_file(zoo_cfg: str, command: str) -> str:
    """Return the sh text that runs `command` with `$f` set to zoo.cfg's dynamic file, if that file is readable."""
    return f"""\
f=$(setting dynamicConfigFile {zoo_cfg})
if [ -n "$f" ]; then
  f=$(absolute "$f")
  if [ -r "$f" ]; then {command}; fi
fi
"""


PRINT_DYNAMIC = 'echo "dynamic=$(base64 -w 0 < "$f")"'

# A backup keeps the modification time of its original (`cp -p`); its own ctime is when the original was replaced.
_PRINT_BACKUPS = """\
for f in {backups}/*{path}; do
  if [ -n "$pid" ] && [ -r "$f" ]; then echo "backup=$(stat -c '%.Y %.Z' "$f") $(base64 -w 0 < "$f")"; fi
done
"""


@dataclass(frozen=True)
class RunningSettings:
    """The settings of a running process that differ from its files: running and configured value by name."""

    pid: str
    differences: Mapping[str, tuple[str, str]]


@dataclass(frozen=True)
class RunningMember:
    """The ZooKeeper process on a host, with its command line ('' if none runs), and its zoo.cfg with all members.

    `has_served`: the member was once part of a quorum. Its data directory then has an epoch above 0 (QuorumPeer.java).
    `myid`: the content of that file. `started_with`: the zoo.cfg that the process read, if the runbook has replaced it
    since. ZooKeeper 3.4 does not report the members with which it runs. `outdated`: myid or zoo.cfg was written after
    the process started. `unnamed`: a process runs with its zoo.cfg, but the pid file does not name it.
    """

    pid: str
    command: str
    config: ZooCfg
    has_served: bool = False
    myid: str = ""
    started_with: ZooCfg | None = None
    outdated: bool = False
    unnamed: bool = False

    @staticmethod
    def probe(site: Site) -> str:
        """Return the sh text that prints what `parse` reads."""
        path, epoch = quote(zoo_cfg_path(site)), quote(f"{site.zookeeper.data_dir}/version-2/currentEpoch")
        daemon = CommandService("zookeeper", (), (), pid_file(site), PROCESS, (zoo_cfg_path(site), myid_path(site)))
        probe = process.functions(site) + daemon.probe().removeprefix(daemon.functions)  # with the member's `pid_of`
        return (
            f'{COMMAND_OF}{probe}if [ -n "$pid" ]; then echo "command=$(command_of "$pid")"; fi\n'
            f"if grep -qs '[1-9]' {epoch}; then echo served=yes; fi\n"
            f'echo "myid=$(head -n 1 {quote(myid_path(site))} 2>/dev/null | tr -cd 0-9)"\n'
            f"{_PRINT_BACKUPS.format(backups=state_path('backup'), path=path)}"
            '[ -n "$pid" ] || [ -z "$(member_processes)" ] || echo unnamed=yes\n'
            f'if [ -r {path} ]; then\necho "cfg=$(base64 -w 0 < {path})"\n'
            f"{of_dynamic_file(path, PRINT_DYNAMIC)}{names_probe(zoo_cfg_path(site), server_lines(site).values())}fi\n"
        )

    @classmethod
    def parse(cls, output: str) -> RunningMember:
        """Parse the output of `probe`."""
        state = facts(output)
        config = ZooCfg.parse(base64.b64decode(state.get("cfg", "")), MachineReport.read(output))
        dynamic = ZooCfg.parse(base64.b64decode(state["dynamic"])) if "dynamic" in state else None
        pid, command, started = state.get("pid", ""), state.get("command", ""), started_at(state)
        member = cls(pid, command, config.joined(dynamic), "served" in state, state.get("myid", ""))
        if started is None:
            return replace(member, unnamed="unnamed" in state)
        outdated = any(float(line.partition(" ")[0]) > started for line in values(output, "watched"))
        return replace(member, started_with=None if dynamic else _read_at(started, output), outdated=outdated)

    @property
    def in_force(self) -> ZooCfg:
        """The zoo.cfg with which the process runs, as far as the host shows it."""
        return self.started_with or self.config

    def settings(self, site: Site, host: HostParameters) -> RunningSettings | None:
        """Return the settings in which the process differs from its files.

        None if ZooKeeper does not run, or does not answer `conf`. From 3.5 on `conf` must be allowed
        (4lw.commands.whitelist).
        """
        conf = self._conf(site, host)
        if conf is None or not self.config.values:
            return None
        return RunningSettings(self.pid, running_differences(conf, self.config, host.myid or 0))

    def as_reported(self, site: Site, host: HostParameters) -> RunningMember:
        """Return this member with the list that its process reports, which it does from 3.5 on."""
        reported = ZooCfg(self._conf(site, host) or "", self.config.machine)
        return replace(self, started_with=reported) if reported.servers else self

    def _conf(self, site: Site, host: HostParameters) -> str | None:
        try:
            return four_letter_word(host.address, site.zookeeper.client_port, "conf") if self.pid else None
        except ServiceError:  # the times of its files still show whether the process has read them
            return None


def _read_at(moment: float, output: str) -> ZooCfg | None:
    """Return the backup in the output of the probe that was zoo.cfg at `moment`, if there is one."""
    for line in values(output, "backup"):
        written, replaced, *content = line.split()
        if float(written) <= moment < float(replaced):
            return ZooCfg.parse(base64.b64decode("".join(content)), MachineReport.read(output))
    return None


def running_members(site: Site, hosts: Hosts) -> dict[str, RunningMember]:
    """Return the process and the files of each member of `site` whose host answers, by host name."""
    members = hosts.only(*(host.name for host in site.having("zookeeper")))
    outputs = members.run(RunningMember.probe(site), deadline=30.0)
    return {host: RunningMember.parse(output.stdout) for host, output in outputs.items() if output.ok}


def ensemble_of(site: Site, running: Mapping[str, RunningMember]) -> Ensemble:
    """Ask all members, and add what their hosts showed (`running_members`): processes, lists in force, and groups.

    If they may be electing a leader, wait for the result: a restart would otherwise find "no quorum to lose". An
    election is limited by initLimit (ZooKeeper Administrator's Guide), so a longer state without a leader is an outage.
    """
    grouped = next((member.config for member in running.values() if member.config.groups), None)

    def completed(member: EnsembleMember) -> EnsembleMember:
        if (shown := running.get(member.host)) is None:
            return member
        listed = len(shown.in_force.voters) if shown.pid else 0
        return replace(member, has_process=bool(shown.pid) or shown.unnamed, listed=listed, outdated=shown.outdated)

    election = site.zookeeper.init_limit * site.zookeeper.tick_time / 1000
    asked = poll(lambda: Ensemble.ask(site), until=lambda ensemble: not ensemble.may_be_electing, seconds=election)
    return Ensemble(tuple(map(completed, asked.members)), grouped)


def refuse_split(site: Site, members: Mapping[str, RunningMember], former: HostParameters | None = None) -> None:
    """Raise StepFailed if starting an existing ensemble with the site's members could split it (`could_split`).

    `members` is keyed by host name. The member lists of the running members are compared with the site's. If none
    runs, the members that have served before are used instead, because members removed from the parameters may still
    be running. If at most half of the compared members have a conflicting list, that is drift and may be repaired.
    `former` is a member that will never run again.
    """
    new_hosts = [host for host, member in members.items() if not member.config.servers]
    joined = {host: member for host, member in members.items() if len(member.in_force.voters) > 1}
    running = [host for host, member in joined.items() if member.pid]
    compared = running or [host for host, member in joined.items() if member.has_served]
    gone = f"server.{former.myid}" if former else ""
    differing = [host for host in compared if could_split(joined[host].in_force, site, new_hosts, gone)]
    if 2 * len(differing) <= len(compared):
        return
    current = ", ".join(f"{key}={value}" for key, value in joined[differing[0]].in_force.servers.items())
    desired = ", ".join(f"{key}={value}" for key, value in server_lines(site).items())
    hint = (
        f"correct the parameters, or change one member at a time: runbook operate change_members {site.file} "
        "-p previous=EARLIER_PARAMETER_FILE"
    )
    if not running:
        hint += (
            ", after chapter 1 has started the members with that file. If a majority of them is lost for good, correct "
            f"the lines server.N in {zoo_cfg_path(site)} by hand"
        )
    raise StepFailed(
        "the parameters change the members of an existing ZooKeeper ensemble, which could then elect two leaders; "
        f"nothing was changed.\nmembers on {differing[0]}: {current}\nmembers in the parameters: {desired}",
        hint,
    )
