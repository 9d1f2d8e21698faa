"""Find the members' settings and files that match neither a parameter nor ZooKeeper's defaults."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.secrets import mask
from runbook.services.common.daemon.reverting import Revertible
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.zookeeper.config import foreign_properties, foreign_settings, server_lines, zoo_cfg_path
from runbook.services.zookeeper.files import MemberFiles
from runbook.services.zookeeper.member import HostMember
from runbook.services.zookeeper.running import RunningMember, running_members
from runbook.services.zookeeper.steps import service
from runbook.site import Site
from runbook.views.findings import Finding


@dataclass(frozen=True)
class RevertibleZooCfg(Revertible):
    """The keys of zoo.cfg, for restoring the former value of one that was deleted from the parameters."""

    def declared(self) -> Mapping[str, Any]:
        return self.site.declared(self.host, "zookeeper")

    def current(self, facts: HostFacts) -> Mapping[str, Any]:
        return HostMember(self.site.on(self.host), facts).config.values

    def unloaded(self, facts: HostFacts) -> Collection[str]:
        site = self.site.on(self.host)
        return self.current(facts).keys() if service(site).drift_in(facts, zoo_cfg_path(site)) else ()

    def paths(self, name: str, value: Any, facts: HostFacts) -> Collection[str]:
        return [zoo_cfg_path(self.site.on(self.host))]


def foreign_findings(site: Site, members: Hosts) -> list[Finding]:
    """Read the members; return findings for unaccepted keys and Java properties, then for their other files."""
    hosts = {host.name: host for host in site.hosts}
    findings: list[Finding] = []
    for host, member in running_members(site, members).items():
        allowed = (*site.zookeeper.allowed_settings, *site.declared(hosts[host], "zookeeper"))
        findings += _find_foreign_settings(site, host, member, allowed)
    for host, answer in members.examine(partial(_find_foreign_files, site)).items():
        if not isinstance(answer, Unknown):
            findings += answer
        elif isinstance(answer.error, FactUnknown) and _build_unreadable_finding(host, str(answer)) not in findings:
            findings.append(_build_unreadable_finding(host, str(answer)))
    return findings


def _find_foreign_settings(site: Site, host: str, member: RunningMember, allowed: Sequence[str]) -> Iterator[Finding]:
    """Yield a finding for each zoo.cfg key and Java property of a member that is not `allowed`."""
    if member.problem:
        yield _build_unreadable_finding(host, member.problem)
    for key, value in foreign_settings(member.config, allowed, server_lines(site)).items():
        hint = f"accept it: zookeeper.allowed_settings: [{key}]; or remove it: zookeeper.settings: {{{key}: null}}"
        evidence = f"{zoo_cfg_path(site.on(host))}: {mask(f'{key}={value}')}"
        yield Finding(host, "foreign setting", evidence, hint)
    for key, value in foreign_properties(member.command, allowed).items():
        hint = (
            f"accept it: zookeeper.allowed_settings: [{key}]; or remove it from zookeeper-env.sh or java.env, "
            f"and restart {KEEP_QUORUM}"
        )
        name = key if key.startswith("jute.") else f"zookeeper.{key}"
        evidence = f"process {member.pid} runs with {mask(f'{name}={value}')}"
        yield Finding(host, "foreign Java property", evidence, hint)


def _find_foreign_files(site: Site, host: HostFacts) -> list[Finding]:
    return list(MemberFiles.read(site, host).findings(host.name, site.zookeeper.allowed_settings))


def _build_unreadable_finding(host: str, problem: str) -> Finding:
    return Finding(host, "could not read ZooKeeper's settings", problem, "fix this error on the host")
