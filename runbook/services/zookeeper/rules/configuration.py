"""zoo.cfg and myid of a member, compared with the parameters."""

import shlex
from collections.abc import Iterator
from contextlib import suppress

from runbook.cluster.causes import KnownCause
from runbook.errors import RunbookError
from runbook.hosts.facts.system import Platform, loopback_names
from runbook.services.common.rules.daemon import ROLLOUT
from runbook.services.zookeeper.config import BOM, ZooCfg, member_differences, myid_path, server_lines, zoo_cfg_path
from runbook.services.zookeeper.member import HostMember, is_directory
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost, member_rule
from runbook.services.zookeeper.rules.log_causes import MYID_MISSING, SOURCE
from runbook.views.findings import Finding

_WRITE = "apply chapter 1 to rewrite the file; it restarts the member only while the others keep a quorum"
_OR_CORRECT = f"correct the parameters, or {_WRITE}"


def _define_cause(name: str, cause: str, hint: str) -> KnownCause:
    return KnownCause(f"zookeeper.{name}", cause, hint=hint, command=ROLLOUT, source=SOURCE)


NO_ZOO_CFG = _define_cause(
    "zoo-cfg-missing", "zoo.cfg is missing", "copy it from another member, or correct zookeeper.conf_dir"
)
BYTE_ORDER_MARK = _define_cause("byte-order-mark", "zoo.cfg begins with a byte order mark", _WRITE)
WRONG_MEMBERS = _define_cause("members-wrong", "the list of members is wrong", _OR_CORRECT)
WRONG_DYNAMIC_MEMBERS = KnownCause(
    "zookeeper.dynamic-members-wrong",
    "the list of members in the dynamic file is wrong",
    hint="change the members with `zkCli.sh reconfig`, or correct the parameters",
    on_host="cat {path}",
    source=SOURCE,
)
NO_DYNAMIC_FILE = KnownCause(
    "zookeeper.dynamic-file-missing",
    "the dynamic file is missing",
    hint="restore {path} from another member, then start ZooKeeper",
    on_host="ls -l {conf}",
    source="recorded from ZooKeeper 3.8.0: dynamic-missing.log",
)
OTHER_DATA_DIR = _define_cause("data-dir-differs", "dataDir differs from the parameters", _OR_CORRECT)
OTHER_CLIENT_PORT = _define_cause("client-port-differs", "clientPort differs from the parameters", _OR_CORRECT)
MYID_MISPLACED = _define_cause("myid-misplaced", "myid is in the wrong directory", MYID_MISSING.hint)
MYID_WRONG = _define_cause("myid-wrong", "myid is wrong", MYID_MISSING.hint)
LOOPBACK_ADDRESS = KnownCause(
    "zookeeper.address-is-loopback",
    "its own name resolves to a loopback address",
    hint="in /etc/hosts, map {name} to the host's address only; then restart the member while the others have a quorum",
    on_host="grep -n -F {name} /etc/hosts",
    source="the address to which the host resolves the name in its server line",
)


def _is_alone(member: ZooKeeperOnHost) -> bool:
    """Return whether the member is a single server, which needs neither server lines nor an id."""
    return len(member.site.having("zookeeper")) == 1 and not member.report.member.config.servers


@member_rule(
    "zoo.cfg",
    *(NO_ZOO_CFG, BYTE_ORDER_MARK, NO_DYNAMIC_FILE, WRONG_MEMBERS, WRONG_DYNAMIC_MEMBERS),
    *(OTHER_DATA_DIR, OTHER_CLIENT_PORT),
)
def zoo_cfg(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a missing zoo.cfg or dynamic file, a byte order mark, and wrong members, dataDir or clientPort."""
    report, zookeeper, path = member.report, member.site.zookeeper, zoo_cfg_path(member.site)
    config, files = report.member.config, report.member.files
    if files.static is None:
        yield member.finding(NO_ZOO_CFG, f"{path} does not exist")
        return
    if config.text.startswith(BOM):
        evidence = f"{path} begins with EF BB BF, so ZooKeeper does not recognise the setting in its first line"
        yield member.finding(BYTE_ORDER_MARK, evidence)
    if files.dynamic_path is not None and files.dynamic is None:
        evidence = f"{path} names {files.dynamic_path} (dynamicConfigFile), which cannot be read"
        yield member.finding(NO_DYNAMIC_FILE, evidence, path=files.dynamic_path)
        return
    if not _is_alone(member) and (wrong := list(_describe_wrong_members(member))):
        cause, place = (WRONG_DYNAMIC_MEMBERS, files.dynamic_path) if files.dynamic_path else (WRONG_MEMBERS, path)
        yield member.finding(cause, f"{place} has {'; '.join(wrong)}", path=place)
    if not report.same_data_dir:
        evidence = f"{path} has dataDir={config.values.get('dataDir', '')}, expected {zookeeper.data_dir}"
        yield member.finding(OTHER_DATA_DIR, evidence)
    if report.client_port != str(zookeeper.client_port):
        evidence = f"{path} has clientPort={report.client_port}, expected {zookeeper.client_port}"
        yield member.finding(OTHER_CLIENT_PORT, evidence)


def _describe_wrong_members(member: ZooKeeperOnHost) -> Iterator[str]:
    """Describe each `server.N` line that differs from the parameters, naming the hosts where it is right."""
    site = member.site

    def find_differences(config: ZooCfg) -> dict[str, tuple[str, str]]:
        return member_differences(config.servers, server_lines(site), site.zookeeper.client_port, config.machine)

    for key, (current, desired) in find_differences(member.report.member.config).items():
        if not current:
            yield f"no {key}"
            continue
        others = []
        for host in site.having("zookeeper"):
            with suppress(RunbookError):  # the findings about that host show it
                if key not in find_differences(HostMember(site, member.cluster.host(host.name)).config):
                    others.append(host.name)
        place = f" (as on {', '.join(others)})" if others else ""
        yield f"{key}={current}, expected {desired or 'none'}{place}"


@member_rule("myid", MYID_MISSING, MYID_MISPLACED, MYID_WRONG)
def myid(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find a myid that is missing, misplaced or wrong. The finding's command rewrites it, if that alone is safe."""
    report = member.report
    if _is_alone(member) or not report.same_data_dir or not is_directory(member.host, report.data):
        return  # other rules find the wrong directory
    conf, path, expected = member.site.zookeeper.conf_dir, f"{report.data}/myid", str(report.host.myid)
    current, misplaced = report.myids.get(report.data), report.myids.get(conf)
    if current == expected:
        return
    if current is not None:
        line = report.member.config.servers.get(f"server.{current}")
        whose = f"the id of {line.split(':')[0]}" if line else "the id of no member in zoo.cfg"
        finding = member.finding(MYID_WRONG, f"{path} contains {current or 'nothing'}, {whose}; expected {expected}")
    elif misplaced is not None:
        evidence = f"{conf}/myid contains {misplaced}, but ZooKeeper reads {path}, which does not exist"
        finding = member.finding(MYID_MISPLACED, evidence)
    else:
        finding = member.finding(MYID_MISSING, f"{path} does not exist")
    is_read_already = member.process is not None and not member.serves
    needs_restart = is_read_already and member.host.need(Platform()).has_systemd
    # The expected id may be another member's; chapter 1 has guards.
    if needs_restart or any(_describe_wrong_members(member)):
        yield finding
    else:
        yield member.then_start(finding, f"echo {expected} > {shlex.quote(path)}", writes=(myid_path(member.site),))


@member_rule("own address", LOOPBACK_ADDRESS)
def own_address(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find that the member's name in zoo.cfg resolves to a loopback address on its own host."""
    own = member.report.host.address
    for name, address, line in loopback_names(member.host, own):
        if name == own and not _is_alone(member):
            evidence = (
                f"/etc/hosts line {line} maps {name} to {address}: ZooKeeper binds its quorum and election ports "
                "there, where no other member reaches them"
            )
            yield member.finding(LOOPBACK_ADDRESS, evidence, name=name)
