"""Derive the section `zookeeper`, and the ZooKeeper parameters of individual hosts.

Source: the defaults of ZooKeeper 3.4.6 (QuorumPeerConfig).
"""

import posixpath
import re
from collections.abc import Iterable, Mapping
from functools import partial

from runbook.operations.adopt.as_found import UNDO
from runbook.operations.adopt.draft import ClusterHost, Draft, Section, most_common, needs_allow_even
from runbook.operations.adopt.member import MemberSurvey, host_port
from runbook.operations.adopt.survey import HostSurvey, number
from runbook.services.zookeeper.config import ServerLine
from runbook.views.findings import Finding, Severity


def zookeeper(draft: Draft) -> Section:
    """Return the section `zookeeper`. Add findings, and each host's `myid`, `observer` and overrides, to `draft`."""
    surveys = draft.having("zookeeper")
    servers = {myid: server for survey in surveys.values() for myid, server in survey.member.servers.items()}
    voters = _assign_ids_and_count_voters(draft, servers)
    ports = [server.addresses[0][1:] for server in servers.values()]
    quorum_port, election_port = most_common(ports) or (None, None)
    client_port = next((server.client_port for server in servers.values() if server.client_port), 2181)

    setting = partial(_adopt_common_setting, draft)
    return {
        **_adopt_directories(draft),
        "user": _find_common_user(surveys.values()),
        "start_at_boot": bool(surveys) and all(survey.member.start_at_boot for survey in surveys.values()),
        "client_port": setting("client_port", "clientPort", client_port),
        "quorum_port": quorum_port,
        "election_port": election_port,
        "allow_even": needs_allow_even(voters),
        "tick_time": setting("tick_time", "tickTime", 3000),
        "init_limit": setting("init_limit", "initLimit", 10),
        "sync_limit": setting("sync_limit", "syncLimit", 5),
    }


def _get_member_surveys(draft: Draft) -> dict[str, MemberSurvey]:
    return {host.name: host.known.member for host in draft.hosts if "zookeeper" in host.roles}


def _adopt_common_setting(draft: Draft, name: str, key: str, default: int) -> int | None:
    """Return the most common value of zoo.cfg's `key`. In `draft`, other hosts override `name`, or become read-only.

    A running value takes precedence over the file, and adds a warning to `draft`.
    """
    values = {}
    for host, member in _get_member_surveys(draft).items():
        written = member.config.values
        # A default counts only where zoo.cfg was read: the answer of a member may be incomplete.
        has_file = bool(written and member.conf_dir)
        if key not in written and not has_file:
            continue
        value = written.get(key, str(default))
        if member.report and member.report.flags.get(key, value) != value:
            value = member.report.flags[key]
            evidence = f"zookeeper: the next start changes {key}"
            draft.findings.append(Finding(host, "a setting is not in force", evidence, UNDO, Severity.WARNING))
        if key == "clientPort":
            value = host_port(member.process, value)
        values[host] = number(value)
    return draft.common(f"zookeeper.{name}", values)


def _adopt_directories(draft: Draft) -> Section:
    """Return ZooKeeper's directory parameters. Add findings and overrides to `draft`; a host whose home is unknown
    becomes read-only.
    """
    members = _get_member_surveys(draft)
    paths = {host: _find_member_directories(member) for host, member in members.items()}
    in_container = {host for host, member in members.items() if member.process and member.process.container}
    on_host = [host for host in draft.having("zookeeper") if host not in in_container]
    if homeless := [host for host in on_host if not (paths[host]["home"] or members[host].problem)]:
        evidence = "bin/zkServer.sh was not found"
        hint = "set zookeeper.home to the directory that has bin/zkServer.sh, then remove the host's `read_only`"
        draft.findings.append(Finding(", ".join(homeless), "the home of ZooKeeper is not known", evidence, hint))
    for host in homeless:
        draft.mark_read_only(host, "ZooKeeper: bin/zkServer.sh was not found")
    directories = {}
    for name in ("home", "conf_dir", "data_dir", "log_dir", "pid_dir"):
        places = {host: (own[name], members[host].process) for host, own in paths.items() if own[name]}
        directories[name] = draft.directory(f"zookeeper.{name}", places)
    return directories


def _find_common_user(surveys: Iterable[HostSurvey]) -> str | None:
    """Return the user of the running members. None if it is root, or if they differ: then each keeps its own."""
    users = {survey.member.user for survey in surveys if survey.member.user}
    return users.pop() if len(users) == 1 and "root" not in users else None


def _assign_ids_and_count_voters(draft: Draft, servers: Mapping[int, ServerLine]) -> int:
    """Set `myid` and `observer` in the hosts' entries, unless they are the defaults. Return the number of voters."""
    voters, ensemble = 0, [host for host in draft.hosts if "zookeeper" in host.roles]
    for position, host in enumerate(ensemble, start=1):
        myid = _find_listed_id(host, draft.having("zookeeper").values())
        if myid is None:  # a single member has no lines `server.N`
            myid = number(host.known.member.myid) or None
        server = servers.get(myid or 0)
        observer = server is not None and server.observer
        if myid not in (None, position):
            draft.entry(host.name)["myid"] = myid
        if observer:
            draft.entry(host.name)["observer"] = True
        voters += not observer
    return voters


def _find_listed_id(host: ClusterHost, members: Iterable[HostSurvey]) -> int | None:
    """Return a host's id in the members' zoo.cfg, or None. Each name is resolved on the member that lists it."""
    own = {host.address, host.survey.login, *host.survey.machine.spellings} if host.survey else {host.address}
    for survey in members:
        for myid, server in survey.member.servers.items():
            if any(own.intersection(survey.meanings(address)) for address, _, _ in server.addresses):
                return myid
    return None


def _find_member_directories(member: MemberSurvey) -> dict[str, str]:
    """Return the directories of a ZooKeeper by parameter, as it sees them; empty if they are unknown."""
    homes = member.homes
    log_dir = re.search(r"-Dzookeeper\.log\.dir=(.+?)(?= -[-A-Za-z]| org\.apache\.| *$)", member.command)
    paths = {
        "home": next((home for home in homes if f"{home}/" in member.command), "".join(homes[:1])),
        "conf_dir": member.conf_dir,
        "data_dir": member.config.values.get("dataDir", ""),
        "log_dir": log_dir[1] if log_dir else "",
        "pid_dir": member.pid_dir,
    }
    return {name: posixpath.normpath(path) if path.startswith("/") else "" for name, path in paths.items()}
