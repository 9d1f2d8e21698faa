"""The rules for the registry: its container, its storage, and the Docker hosts that use it."""

import json
import shlex
from pathlib import Path
from typing import Any

import pytest

from runbook._util.hashing import sha256
from runbook.cluster.causes.rule import Rule
from runbook.errors import CredentialsRefused, EndpointUnreachable, RegistryTooOld, ServiceError, TlsMismatch
from runbook.hosts.facts import FactUnknown, Unknown
from runbook.hosts.facts.containers import ContainerLog
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.firewall import FilterRule, FilterRules, FilterTable
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.replies import HttpReply, Reply
from runbook.services.registry.questions import is_read_only
from runbook.services.registry.rules import clients, server
from runbook.services.registry.trust import KEY
from runbook.views.findings import Finding
from tests.support.doubles.http_server import Loopback
from tests.support.hosts.local import LocalHost
from tests.support.models.cluster import ModelCluster
from tests.support.models.containers import listening, with_containers, without_docker
from tests.support.models.docker import running_docker
from tests.support.models.host import ModelHost
from tests.support.samples.registry_site import ADDRESS, EDITED, PACKAGED, inspected, site

SILENT = EndpointUnreachable("Connection refused", "start it")
HTTP, REFUSED = Reply("HTTP/1.1 200 OK"), Reply(error="Connection refused")
DELETES = {"REGISTRY_STORAGE_DELETE_ENABLED": "true"}
TLS = ", security: tls, tls: {certificate: c.pem, key: k.pem, ca: ca.pem}"


def registry(*log: str, port: int = 8600, environment: dict[str, str] = DELETES, **state: Any) -> ModelHost:
    mounts = [{"Source": "/opt/registry", "Destination": "/var/lib/registry", "RW": True}]
    container = inspected("registry", port, 5000, environment, **state) | {"Mounts": mounts}
    container["HostConfig"]["Binds"] = ["/opt/registry:/var/lib/registry"]
    host = with_containers(container, log=log).mkdir("/opt/registry")
    host.given |= {HttpReply: HTTP, FilterRules: None}
    return host


def found(rule: Rule, host: ModelHost, answer: ServiceError | bool = SILENT, more: str = "") -> list[Finding]:
    answers = {is_read_only: answer, clients.authority: b"ca"}
    return ModelCluster(site(more), {"node1": host}, answers).found(rule, "node1")


def ids(rule: Rule, host: ModelHost, answer: ServiceError | bool = False, more: str = "") -> list[str]:
    return [finding.id for finding in found(rule, host, answer, more)]


def fault(host: ModelHost, error: ServiceError = SILENT) -> Finding:
    (finding,) = found(server.container, host, error)
    return finding


def filtering(host: ModelHost, *rules: str) -> ModelHost:
    host.given[FilterRules] = FilterTable(tuple(FilterRule(tuple(shlex.split(rule))) for rule in rules))
    return host


@pytest.mark.parametrize(
    ("answer", "causes"), [(False, []), (True, ["registry.read-only"]), (SILENT, ["registry.unavailable"])]
)
def test_each_unwell_state_has_a_finding(answer: ServiceError | bool, causes: list[str]) -> None:
    assert ids(server.answers, registry(), answer) == causes


def test_a_registry_that_answers_needs_no_container() -> None:
    assert ids(server.container, without_docker()) == ids(server.writes, without_docker()) == []


# the container


@pytest.mark.parametrize(
    ("state", "cause", "command"),
    [
        ({"Running": False, "ExitCode": 2}, "container not running", "docker start registry"),
        ({"Paused": True}, "container paused", "docker unpause registry"),
        ({"Restarting": True}, "container exits by itself", "docker logs --tail 50 registry"),
        ({"Running": False, "ExitCode": 137, "OOMKilled": True}, "killed for lack of memory", "docker start registry"),
    ],
)
def test_the_state_of_the_container_decides_on_the_command(state: dict[str, Any], cause: str, command: str) -> None:
    finding = fault(registry(**state))
    assert (finding.subject, finding.cause, finding.command) == ("node1", f"registry: {cause}", command)


def test_a_container_that_ended_by_itself_is_reported_with_its_log() -> None:
    finding = fault(registry("panic: broken", Running=False, Status="exited", ExitCode=2))
    assert finding.evidence == "registry: exited, exit status 2; its log: panic: broken"


def test_the_log_of_an_earlier_start_is_no_evidence() -> None:
    old, new = (f"2016-06-03T09:{minute}:00.1Z configuration error: x" for minute in (11, 13))
    assert fault(registry(old, Running=False)).id == "container.stopped"
    assert fault(registry(new, Running=False)).id == "registry.configuration-invalid"


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("configuration error: open /etc/docker/registry/config.yml: no such file", "its configuration"),
        ('level=fatal msg="tls: private key does not match public key"', "certificate or key"),
        ("panic: unable to configure authorization (htpasswd): invalid entry at line 2", "its users"),
        ("exec /entrypoint.sh: exec format error", "another or a newer processor"),
        ("runtime/cgo: pthread_create failed: Operation not permitted", "seccomp"),
    ],
)
def test_the_log_of_a_registry_that_ended_has_the_cause(line: str, cause: str) -> None:
    finding = fault(registry(line, Running=False))
    assert cause in finding.cause
    assert line in finding.evidence


def test_an_unknown_log_and_unknown_listeners_are_named() -> None:
    host = registry(Running=False, ExitCode=1)
    host.given |= {ContainerLog: Unknown("no reading"), ListeningSockets: Unknown("not found")}
    assert "the log is unknown: no reading" in fault(host).evidence
    assert "unknown whether a process holds port 8600: could not ask ss: not found" in fault(host).evidence


def test_another_port_is_reported() -> None:
    assert fault(registry(port=8601)).evidence == "registry is published at 8601, expected 8600"


@pytest.mark.parametrize(
    ("image", "name", "hint"),
    [("nginx:1.9", "web", "stop it (docker stop web)"), ("registry:2.3.0", "mesos-4c-S1.f", "restart its app")],
)
@pytest.mark.parametrize("own", [[{"Name": "/registry", "State": {"Status": "created"}, "Config": {}}], []])
def test_a_container_that_uses_the_port_is_reported(own: list[Any], image: str, name: str, hint: str) -> None:
    other = inspected(name, 8600, 5000, {}) | {"Config": {"Image": image}}
    finding = fault(listening(with_containers(other, *own), 8600, 5, "docker-proxy"))
    assert (finding.id, hint in finding.hint) == ("container.port-taken", True)


def test_a_registry_of_another_name_is_examined_as_it_is() -> None:
    other = inspected("lonely_bohr", 8600, 5000, {}, Paused=True) | {"Config": {"Image": "registry:2.2.0"}}
    assert fault(with_containers(other)).command == "docker unpause lonely_bohr"


def test_a_process_that_uses_the_port_is_reported() -> None:
    finding = fault(listening(with_containers(), 8600, 812, "/usr/bin/nginx"))
    assert (finding.id, finding.evidence) == ("container.port-taken", "port 8600: pid 812 (/usr/bin/nginx)")


def test_a_missing_container_is_created_by_its_chapter() -> None:
    assert fault(with_containers()).command == "runbook apply SITE --chapters 7 --hosts node1"


def test_a_silent_docker_leaves_the_container_unexamined() -> None:
    with pytest.raises(FactUnknown, match="no daemon"):
        fault(without_docker(Unknown("no daemon")))


def test_a_running_container_is_suspended_silent_or_cut_off() -> None:
    assert fault(registry().run(4711, "registry", state="T")).command == "kill -CONT 4711"
    assert fault(registry()).id == "container.unreachable"
    rules = ("-A DOCKER-USER -p tcp --dport 5000 -j DROP", "-A INPUT -p tcp --dport 5000 -j DROP")
    assert fault(filtering(registry(), *rules)).command == "iptables -S"
    mute = registry()
    mute.given[HttpReply] = REFUSED
    assert fault(mute).id == "container.silent"


@pytest.mark.parametrize("kind", [RegistryTooOld, TlsMismatch, CredentialsRefused])
def test_an_unexpected_answer_is_no_fault_of_the_network(kind: type[ServiceError]) -> None:
    finding = fault(registry(), kind("what it said", "what to do"))
    assert (finding.cause, finding.evidence, finding.hint) == (
        "registry: no valid answer",
        "what it said",
        "what to do",
    )


# storage


def test_deletions_are_required_only_by_the_parameters() -> None:
    assert ids(server.writes, registry()) == []
    assert ids(server.writes, registry(environment={})) == ["registry.no-deletions"]
    assert ids(server.writes, registry(environment={}), more=", delete_enabled: false") == []


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        ("permission denied", "registry.directory-denied"),  # 2.3 on a directory of the type usr_t, with SELinux
        ("no space left on device", "registry.cannot-write"),
        ("read-only file system", "registry.cannot-write"),
    ],
)
def test_an_error_of_the_storage_counts_until_an_upload_succeeds(error: str, cause: str) -> None:
    line = f'err.detail="filesystem: mkdir /var/lib/registry/docker: {error}"'
    (finding,) = found(server.writes, registry(line))
    assert (finding.id, finding.evidence, "/opt/registry" in finding.command) == (cause, line, True)
    assert ids(server.writes, registry(line, "http.response.status=201")) == []


def test_a_directory_that_was_moved_away_is_found() -> None:
    host = registry()
    del host.files["/opt/registry"]
    assert ids(server.writes, host) == ["registry.directory-gone"]


# the Docker hosts


def docker(*insecure: str, ca: bytes = b"", **options: Any) -> ModelHost:
    host = running_docker(version="20.10.24", insecure=insecure, **options)
    host.given |= {FileDigest: sha256(ca) if ca else None, HttpReply: HTTP, FilterRules: None}
    return host


def test_a_host_without_trust_is_reported_once_the_registry_answers() -> None:
    assert ids(clients.trust, docker(ADDRESS)) == ids(clients.trust, docker(), SILENT) == []
    (finding,) = found(clients.trust, docker("10.1.1.1:5000"), False)
    assert finding.evidence.endswith("insecure registries of Docker: 10.1.1.1:5000")
    assert finding.command == "runbook apply SITE --chapters 7 --hosts node1"


def test_broken_settings_do_not_show_whom_an_old_docker_trusts() -> None:
    host = running_docker().write(SETTINGS, "{,")
    host.given[FileDigest] = None
    assert ids(clients.trust, host) == []


@pytest.mark.parametrize(
    ("host", "causes"),
    [
        (docker(ca=b"ca"), []),
        (docker(), ["docker.registry-untrusted"]),
        (docker(ca=b"other"), ["docker.registry-untrusted"]),
        (docker(ADDRESS), ["docker.registry-unverified"]),
    ],
)
def test_tls_needs_the_ca(host: ModelHost, causes: list[str]) -> None:
    assert ids(clients.trust, host, more=TLS) == causes


def test_a_conflict_is_reported_before_docker_fails_to_start() -> None:
    host = docker(ADDRESS).write(SETTINGS, json.dumps({KEY: ["b:2"]}))
    assert ids(clients.set_twice, host) == []
    assert ids(clients.set_twice, host.write(PACKAGED, EDITED)) == ["docker.registries-set-twice"]


def test_a_proxy_and_a_filter_are_in_the_way() -> None:
    proxy = {"HTTP Proxy": "http://proxy:3128"}
    assert ids(clients.way, docker(reports=proxy)) == ["docker.registry-proxied"]
    assert ids(clients.way, docker(reports={**proxy, "No Proxy": ADDRESS})) == []
    host = docker()
    host.given[HttpReply] = REFUSED
    assert ids(clients.way, host) == ["docker.registry-unreachable"]
    assert ids(clients.way, filtering(host, "-A OUTPUT -p tcp --dport 8600 -j REJECT")) == ["daemon.blocked"]


def test_only_a_line_of_http_is_an_answer(tmp_path: Path) -> None:
    def reply(port: int) -> Reply:
        return LocalHost("dash", tmp_path).facts().need(HttpReply("127.0.0.1", port, "/v2/"))

    with Loopback(lambda _: [b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"]) as answering:
        answer = reply(answering.port)
        assert answering.requests[0].target == "/v2/"
    assert (answer, answer.answered) == (Reply("HTTP/1.1 401 Unauthorized"), True)
    with Loopback(lambda _: []) as mute:
        assert reply(mute.port) == Reply(error="the connection ended without an answer")
    assert (reply(mute.port), REFUSED.answered) == (REFUSED, False)


def test_a_request_that_was_not_sent_has_no_result(tmp_path: Path) -> None:
    assert isinstance(LocalHost("dash", tmp_path).facts()[HttpReply("127.0.0.1", 1, "/", 2**30)], Unknown)
