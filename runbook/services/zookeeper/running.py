"""Compare the running members with their files: the process, its id, its settings, and the list of members."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.concurrency import poll
from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.engine.targets import READ_ONLY_HINT
from runbook.errors import ServiceError, StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.files import FileText, PathStatus, text_of
from runbook.services.common.daemon.loaded_file import backup_at
from runbook.services.common.daemon.settings import Setting, SettingStates, settings_of
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.zookeeper.client import four_letter_word
from runbook.services.zookeeper.config import (
    DEFAULTS,
    DIRECTORIES,
    OWN,
    SESSION_TICKS,
    ServerLine,
    ZooCfg,
    could_split,
    member_differences,
    myid_path,
    same_path,
    server_lines,
    zoo_cfg_path,
)
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember, MemberData
from runbook.services.zookeeper.lost_data import DataFileNames
from runbook.services.zookeeper.member import HostMember, entries
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import HostParameters, Site
from runbook.steps.services import file_times, started_at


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
    `problem`: why a host that answers could not be read. The other fields then show nothing.
    `has_files`: it has not served in a quorum, but has a snapshot or a log with transactions.
    `stored`: the data files of its process.
    """

    pid: str
    command: str = field(repr=False)
    config: ZooCfg
    has_served: bool = False
    myid: str = ""
    started_with: ZooCfg | None = None
    outdated: bool = False
    unnamed: bool = False
    problem: str = ""
    has_files: bool = False
    stored: DataFileNames | None = None

    @classmethod
    def read(cls, site: Site, host: HostFacts) -> RunningMember:
        """Read the member of a host. Raises FactUnknown."""
        site = site.on(host.name)
        epoch, watched = f"{site.zookeeper.data_dir}/version-2/currentEpoch", (zoo_cfg_path(site), myid_path(site))
        host.load([*HostMember.needed_facts(site), FileText(epoch), *file_times(watched)])
        member = HostMember(site, host)
        has_served = re.search("[1-9]", text_of(host, epoch) or "") is not None
        has_files = not has_served and _has_transactions(site, member)
        stopped = cls("", "", member.config, has_served, member.myid, has_files=has_files)
        if member.process is None:
            if not member.candidates:
                return stopped
            # The pid file is usually removed with the data.
            return replace(
                stopped, unnamed=True, stored=DataFileNames.read(member, member.candidates[0], member.config)
            )
        started = started_at(host, member.process)
        started_with = _read_config_at(member, started)
        return replace(
            stopped,
            pid=str(member.process.pid),
            command=member.process.command,
            started_with=started_with,
            stored=DataFileNames.read(member, member.process, started_with or member.config),
            outdated=any(file.modified > started for file in host.existing(map(PathStatus, watched))),
        )

    @property
    def in_force(self) -> ZooCfg:
        """The zoo.cfg with which the process runs, as far as the host shows it."""
        return self.started_with or self.config

    def settings(self, site: Site, host: HostParameters) -> RunningSettings | None:
        """Ask the member for `conf`, and return the settings in which its process differs from its files.

        None if ZooKeeper does not run, or does not answer `conf`. From 3.5 on `conf` must be allowed
        (4lw.commands.whitelist).
        """
        conf = self._query_conf(site, host)
        if conf is None or not self.config.values:
            return None
        return RunningSettings(self.pid, running_differences(conf, self.config, host.myid or 0))

    def as_reported(self, site: Site, host: HostParameters) -> RunningMember:
        """Return a copy whose `started_with` is the answer to `conf`, if that lists members (from 3.5 on)."""
        reported = ZooCfg(self._query_conf(site, host) or "", self.config.machine)
        return replace(self, started_with=reported) if reported.servers else self

    def _query_conf(self, site: Site, host: HostParameters) -> str | None:
        """Return the member's answer to the four-letter word `conf`; None if it has no process or does not answer."""
        try:
            return four_letter_word(host.address, site.zookeeper.client_port, "conf") if self.pid else None
        except ServiceError:  # the times of its files still show whether the process has read them
            return None


def _has_transactions(site: Site, member: HostMember) -> bool:
    """Return whether a data file is named after a transaction. An empty member writes only `snapshot.0`."""
    directories = {site.zookeeper.data_dir, member.config.values.get("dataLogDir", "")}
    stores = [f"{directory.rstrip('/')}/version-2" for directory in directories if directory.startswith("/")]
    names = (file.name for store in stores for file in entries(member.host, store))
    return any(re.match(r"(log|snapshot)\.[1-9a-f]", name) for name in names)


def _classify_data(member: EnsembleMember, on_host: RunningMember) -> MemberData:
    """Return `IN_USE` if it has served or has znodes; `FILES` if it has transactions and no stats; else `NONE`."""
    if on_host.has_served or member.has_data:
        return MemberData.IN_USE
    # The log of one that serves no znodes contains only sessions.
    return MemberData.FILES if on_host.has_files and member.stats is None else MemberData.NONE


def _read_config_at(member: HostMember, moment: float) -> ZooCfg | None:
    """Return the backup that was zoo.cfg at `moment`; None if there is none, or if a dynamic file is in use."""
    host, path = member.host, member.files.path
    current = host.value(FileText(path))
    is_original = current is not None and max(current.modified, current.changed) < moment
    if is_original or member.files.dynamic is not None:
        return None
    backup = backup_at(host, path, moment)
    return ZooCfg.parse(backup.data, member.config.machine) if backup else None


def running_members(site: Site, hosts: Hosts) -> dict[str, RunningMember]:
    """Return the process and the files of each member of `site` whose host answers, by host name."""
    members = hosts.only(*(host.name for host in site.having("zookeeper")))
    running = {}
    for host, member in members.examine(partial(RunningMember.read, site)).items():
        if not isinstance(member, Unknown):
            running[host] = member
        elif isinstance(member.error, FactUnknown):
            running[host] = RunningMember("", "", ZooCfg(""), problem=str(member))
    return running


def ensemble_of(site: Site, running: Mapping[str, RunningMember], starting: str = "") -> Ensemble:
    """Query all members, and add the processes, member lists and groups that `running` has from their hosts.

    If they may be electing a leader, wait for the result: a restart would otherwise find "no quorum to lose". An
    election is limited by initLimit (ZooKeeper Administrator's Guide), so a longer state without a leader is an outage.
    Nothing is awaited for `starting`, a stopped member that has served: its start is safe whoever is elected.
    """
    grouped = next((member.config for member in running.values() if member.config.groups), None)

    def completed(member: EnsembleMember) -> EnsembleMember:
        if (on_host := running.get(member.host)) is None:
            return member
        if on_host.problem and member.runs:
            return replace(member, unread=on_host.problem)
        if on_host.problem:  # a closed port alone does not show that it has no process
            return replace(member, silent=True, problem=f"{member.problem}; {on_host.problem}")
        listed = len(on_host.in_force.voters) if on_host.pid else 0
        return replace(
            member,
            has_process=bool(on_host.pid) or on_host.unnamed,
            listed=listed,
            outdated=on_host.outdated,
            data=_classify_data(member, on_host),
            lost_data=on_host.stored is not None and on_host.stored.are_lost(member),
        )

    election = max(site.values_in_use("zookeeper.init_limit")) * max(site.values_in_use("zookeeper.tick_time")) / 1000
    if (own := running.get(starting)) and own.has_served and not (own.pid or own.unnamed):
        election = 0
    asked = poll(
        lambda: zookeeper_ensemble(Cluster(site)), until=lambda ensemble: not ensemble.may_be_electing, seconds=election
    )
    return Ensemble(tuple(map(completed, asked.members)), grouped)


def refuse_other_port(site: Site, running: Mapping[str, RunningMember]) -> None:
    """Raise StepFailed if the ensemble runs at another client port than that of the parameters.

    No guard can ask such members, so each restart would be refused, but only after all hosts have got the new port.
    """
    desired = str(site.zookeeper.client_port)
    ports = {member.in_force.values.get("clientPort", desired) for member in running.values() if member.pid}
    if not ports or desired in ports or any(member.runs for member in zookeeper_ensemble(Cluster(site)).members):
        return
    current = ", ".join(sorted(ports))
    raise StepFailed(
        f"ZooKeeper runs with clientPort {current}, expected {desired}: the runbook cannot move a running ensemble",
        f"set zookeeper.client_port to {current}; or change zoo.cfg and restart the members by hand: {KEEP_QUORUM}",
    )


def refuse_partial_list(site: Site, running: Mapping[str, RunningMember]) -> None:
    """Raise StepFailed if some members would get a list of members that a read-only member does not have.

    A read-only member that could not be read counts as having the list with which most of the others run.
    """
    read_only = [host.name for host in site.having("zookeeper") if host.read_only]
    if not read_only:
        return
    desired, port = server_lines(site), site.zookeeper.client_port
    differs = {
        host: bool(member_differences(member.in_force.servers, desired, port, member.config.machine))
        for host, member in running.items()
        if member.in_force.servers
    }
    others = [is_other for host, is_other in differs.items() if host not in read_only]
    stuck_read_only = [host for host in read_only if differs.get(host, 2 * sum(others) > len(others))]
    if any(others) and stuck_read_only:
        message = (
            f"the lines server.N must change on all members, but `read_only` is set for {', '.join(stuck_read_only)}"
        )
        raise StepFailed(message, READ_ONLY_HINT)


def refuse_split(site: Site, members: Mapping[str, RunningMember], former: HostParameters | None = None) -> None:
    """Raise StepFailed if starting an existing ensemble with the site's members could split it (`could_split`).

    The site's member list is compared with that of each running member or, if none runs, of each that has served
    before, because members removed from the parameters may still run. A conflict on at most half of the compared
    members is drift that may be repaired; on more it is an error. StepFailed is also raised if unreadable members could
    tip this count. `members` is keyed by host name; `former` is a member that will never run again.
    """
    new_hosts = [host for host, member in members.items() if not member.config.servers]
    joined = {host: member for host, member in members.items() if len(member.in_force.voters) > 1}
    running = [host for host, member in joined.items() if member.pid]
    compared = running or [host for host, member in joined.items() if member.has_served]
    gone = f"server.{former.myid}" if former else ""
    differing = [host for host in compared if could_split(joined[host].in_force, site, new_hosts, gone)]
    if 2 * len(differing) > len(compared):
        raise _build_split_error(site, differing[0], joined[differing[0]].in_force, is_running=bool(running))
    _refuse_unread(members, tolerated=len(compared) - 2 * len(differing))


def _refuse_unread(members: Mapping[str, RunningMember], tolerated: int) -> None:
    """Raise StepFailed if more than `tolerated` members could not be read, so that their lists could decide a split."""
    unread = [f"{host}: {member.problem}" for host, member in members.items() if member.problem]
    if len(unread) > tolerated:
        message = f"could not determine the members of the existing ZooKeeper ensemble: {'; '.join(unread)}"
        raise StepFailed(message, "fix this error on the host, then repeat this command")


def _build_split_error(site: Site, host: str, in_force: ZooCfg, *, is_running: bool) -> StepFailed:
    """Return the error for a member list that could split the ensemble; `in_force` is the list on `host`."""
    current = ", ".join(f"{key}={value}" for key, value in in_force.servers.items())
    desired = ", ".join(f"{key}={value}" for key, value in server_lines(site).items())
    hint = (
        f"correct the parameters, or change one member at a time: runbook operate change_members {site.file} "
        "-p previous=EARLIER_PARAMETER_FILE"
    )
    if not is_running:
        hint += (
            ", after chapter 1 has started the members with that file. If a majority of them is lost for good, correct "
            f"the lines server.N in {zoo_cfg_path(site)} by hand"
        )
    return StepFailed(
        "the parameters change the members of an existing ZooKeeper ensemble, which could then elect two leaders; "
        f"nothing was changed.\nmembers on {host}: {current}\nmembers in the parameters: {desired}",
        hint,
    )


def settings_in_use(conf: str, config: ZooCfg, myid: int) -> SettingStates:
    """Return the settings that a member reports, beside those that a start would take from its zoo.cfg.

    `conf` is the member's answer to the four-letter word `conf`; settings that are missing in it are not compared. A
    standalone ZooKeeper does not report the settings of an ensemble. `myid` is the member's desired id.
    """
    pairs = (line.split("=", 1) for line in conf.splitlines() if "=" in line)
    reported = {key.strip(): value.strip() for key, value in pairs}
    upcoming = _derive_effective_settings(config)
    running = {key: reported.get(key, value) for key, value in upcoming.items()}
    for key in running.keys() & DIRECTORIES:
        running[key] = running[key].removesuffix("/version-2")
    in_ensemble = len(config.servers) > 1 and "serverId" in reported
    if in_ensemble:
        running["myid"] = reported["serverId"]
        upcoming["myid"] = str(myid)
    if in_ensemble and "membership:" in conf:  # from 3.5 on
        members = {key for key in reported if re.fullmatch(r"server\.\d+", key)}
        for key in sorted(members | config.servers.keys()):
            running[key] = reported.get(key, "none")
            upcoming[key] = config.servers.get(key, "none")
    return SettingStates(
        "zookeeper",
        list(running),
        settings_of(running, "its process"),
        settings_of(upcoming, "zoo.cfg"),
        same=_is_same_setting,
    )


def running_differences(conf: str, config: ZooCfg, myid: int) -> dict[str, tuple[str, str]]:
    """Return the changes of `settings_in_use` as a plan shows them: running and configured value, by name."""
    differences = settings_in_use(conf, config, myid).changed_values()
    if differences.get("dataLogDir") == differences.get("dataDir"):  # it only follows dataDir
        differences.pop("dataLogDir", None)
    return differences


def _is_same_setting(key: str, running: Setting, upcoming: Setting) -> bool:
    """Return whether two values of `key` mean the same. Relative directories count as equal."""
    if key in DIRECTORIES:
        is_comparable = running.value.startswith("/") and upcoming.value.startswith("/")
        return not is_comparable or same_path(running.value, upcoming.value)
    if key.startswith("server."):
        voter = _parse_voter(running.value)
        return voter is not None and voter == _parse_voter(upcoming.value)
    return running.value == upcoming.value


def _derive_effective_settings(config: ZooCfg) -> dict[str, str]:
    """Return the settings that `conf` reports, with the values that ZooKeeper derives from zoo.cfg."""
    values = config.values
    reported = (*OWN, "dataLogDir", "maxClientCnxns", "clientPortListenBacklog", *SESSION_TICKS)
    settings = {key: values[key] for key in reported if key in values}
    if "dataDir" in settings:
        settings.setdefault("dataLogDir", settings["dataDir"])
    settings.setdefault("maxClientCnxns", DEFAULTS["maxClientCnxns"])
    tick = values.get("tickTime", "3000")
    if tick.isdecimal():
        settings.setdefault("tickTime", tick)
        for key, ticks in SESSION_TICKS.items():
            if settings.get(key, "-1") == "-1":
                settings[key] = str(ticks * int(tick))
    return settings


def _parse_voter(line: str) -> tuple[object, bool] | None:
    """Return the part of a line `server.N` that `conf` reports: addresses, and whether it is an observer."""
    server = ServerLine.parse(line)
    return None if server is None else (server.addresses, server.observer)
