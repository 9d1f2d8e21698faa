"""The section `zookeeper`, and the ZooKeeper parameters of individual hosts.

Source: the defaults of ZooKeeper 3.4.6 (QuorumPeerConfig).
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping

from runbook.findings import Finding
from runbook.operations.adopt.draft import ClusterHost, Draft, Section, needs_allow_even
from runbook.operations.adopt.survey import HostSurvey
from runbook.services.zookeeper.config import ServerLine, foreign_properties, foreign_settings
from runbook.site.schema import SiteParameters


def zookeeper(draft: Draft) -> Section:
    """Return the section for the ensemble. The hosts get `myid` and `observer` where these are not the defaults."""
    asked = draft.having("zookeeper")
    configs = {host: survey.member.config for host, survey in asked.items()}
    lines = {key: line for config in configs.values() for key, line in config.servers.items()}
    servers = {number: server for survey in asked.values() for number, server in survey.servers.items()}
    voters = _members(draft, servers)
    ports = [server.addresses[0][1:] for server in servers.values()]
    quorum_port, election_port = ports[0] if ports else (None, None)
    client_port = next((server.client_port for server in servers.values() if server.client_port), 2181)
    allowed = SiteParameters.model_fields["zookeeper"].get_default().allowed_settings
    foreign = dict.fromkeys(
        name
        for survey in asked.values()
        for name in (
            *foreign_settings(survey.member.config, allowed, lines),
            *foreign_properties(survey.member.command, allowed),
        )
    )

    def setting(name: str, key: str, default: int) -> int | None:
        numbers = {host: config.values.get(key, str(default)) for host, config in configs.items()}
        value = draft.common(f"zookeeper.{name}", numbers)
        return int(value) if value and value.isdecimal() else None

    paths = {host: _paths(survey) for host, survey in asked.items()}
    if homeless := [host for host, own in paths.items() if not own["home"]]:
        evidence, hint = "bin/zkServer.sh was not found", "set zookeeper.home before a rollout"
        draft.findings.append(Finding(", ".join(homeless), "the home of ZooKeeper is not known", evidence, hint))
    directories = {
        name: draft.common(f"zookeeper.{name}", {host: own[name] for host, own in paths.items() if own[name]})
        for name in ("home", "conf_dir", "data_dir", "log_dir", "pid_dir")
    }
    return {
        **directories,
        "user": _user(asked.values()),
        "start_at_boot": bool(asked) and all(survey.member.start_at_boot for survey in asked.values()),
        "client_port": setting("client_port", "clientPort", client_port),
        "quorum_port": quorum_port,
        "election_port": election_port,
        "allow_even": needs_allow_even(voters),
        "tick_time": setting("tick_time", "tickTime", 3000),
        "init_limit": setting("init_limit", "initLimit", 10),
        "sync_limit": setting("sync_limit", "syncLimit", 5),
        "allowed_settings": [*allowed, *foreign],
    }


def _user(surveys: Iterable[HostSurvey]) -> str | None:
    """Return the user of the running members. None if it is root, or if they differ: then each keeps its own."""
    users = {survey.member.user for survey in surveys if survey.member.user}
    return users.pop() if len(users) == 1 and "root" not in users else None


def _members(draft: Draft, servers: Mapping[int, ServerLine]) -> int:
    """Set `myid` and `observer` of the hosts. Return the number of voting members."""
    voters, ensemble = 0, [host for host in draft.hosts if "zookeeper" in host.roles]
    for position, host in enumerate(ensemble, start=1):
        number = _listed_id(host, draft.having("zookeeper").values())
        if number is None and host.survey:  # a single member has no lines `server.N`
            number = int(host.survey.member.myid or position)
        server = servers.get(number or 0)
        observer = server is not None and server.observer
        if number not in (None, position):
            draft.entry(host.name)["myid"] = number
        if observer:
            draft.entry(host.name)["observer"] = True
        voters += not observer
    return voters


def _listed_id(host: ClusterHost, members: Iterable[HostSurvey]) -> int | None:
    """Return the id that zoo.cfg has for a host. Each line means what it means on the member that has it."""
    own = {host.address, host.survey.login, *host.survey.machine.spellings} if host.survey else {host.address}
    for member in members:
        for number, server in member.servers.items():
            if any(own.intersection(member.meanings(address)) for address, _, _ in server.addresses):
                return number
    return None


def _paths(survey: HostSurvey) -> dict[str, str]:
    """Return the directories of a host's ZooKeeper by parameter; empty if they are unknown."""
    member, homes = survey.member, survey.member.homes
    log_dir = re.search(r"-Dzookeeper\.log\.dir=(.+?)(?= -[-A-Za-z]| org\.apache\.| *$)", member.command)
    paths = {
        "home": next((home for home in homes if f"{home}/" in member.command), "".join(homes[:1])),
        "conf_dir": member.conf_dir,
        "data_dir": member.config.values.get("dataDir", ""),
        "log_dir": log_dir[1] if log_dir else "",
        "pid_dir": member.pid_dir,
    }
    return {name: posixpath.normpath(path) if path.startswith("/") else "" for name, path in paths.items()}
