"""Chapter 8 without hosts: what a web UI lists, its variables, and which cause follows from which reports."""

from __future__ import annotations

import base64
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from container_hosts import with_containers
from fake_registry import FakeRegistry
from loopback import Loopback, answer
from registry_site import inspected

from rehearsal.doubles.registry_web.server import Server, Settings
from runbook.errors import (
    CredentialsRefused,
    EndpointUnreachable,
    ParameterError,
    RegistryTooOld,
    RunbookError,
    TlsMismatch,
    UnexpectedAnswer,
)
from runbook.hashing import sha256
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import DEADLINE, UPLOAD_DEADLINE, Hosts, Output
from runbook.remote.results import ApplyResult
from runbook.secrets import Secret, redact
from runbook.services.common.http.client import Answer, Endpoint
from runbook.services.registry.container import ContainerReport
from runbook.services.registry_web import chapter, diagnose
from runbook.services.registry_web.checks import compare, queries_registry
from runbook.services.registry_web.client import Listing, read_listing
from runbook.services.registry_web.diagnose import Reply, ServiceReport, WebUiReport, read_reply, registry_script
from runbook.services.registry_web.steps import container, generation_of, queried_address, variables
from runbook.site import Site

REAL = """<!DOCTYPE html><html><body><nav><a href="/repository/index">Home</a> <a href="/user/index">users</a></nav>
<dl><dt>Registry</dt><dd>198.51.100.11:8600</dd></dl><table class="table table-bordered">
<tr><th>Repository</th><th>Tags</th></tr>
<tr><td><a href="/repository/tags/demo%252Fhello">demo/hello</a></td><td>2</td></tr>
<tr><td>
   <a href="/repository/tags/mysql">mysql</a></td><td>1</td></tr></table>
<a href="https://github.com/mkuchin/tags/elsewhere">elsewhere</a></body></html>"""
"""The output of views/repository/index.gsp of hyper/docker-registry-web 0.0.4, with the links of Grails."""


def parameters(variables: str = "url", more: str = "", tag: str = "lab/registry-web:0.1") -> str:
    return (
        "name: test\nhosts:\n"
        "  - {name: node1, address: 198.51.100.11, roles: [docker, registry]}\n"
        "  - {name: node2, address: 198.51.100.12, roles: [docker, registry_web]}\n"
        f"registry_web: {{variables: {variables}}}\n"
        f"images: {{registry_web: {{tag: '{tag}', file: web.tar, sha256: '{'0' * 64}'}}}}\n{more}"
    )


def site(variables: str = "url", more: str = "", tag: str = "lab/registry-web:0.1") -> Site:
    return Site.parse(parameters(variables, more, tag), Path("test.yml"))


SITE = site()
SECURE = (
    "registry: {security: tls, user: reader, password: 'env:TEST_REGISTRY_PASSWORD',"
    " tls: {certificate: c.pem, key: k.pem, ca: ca.pem}}\n"
)


# the listing


def test_the_links_of_the_real_web_ui_are_read() -> None:
    html = answer(200, REAL, kind="text/html;charset=utf-8")
    with Loopback(lambda _: [html]) as real, Endpoint(real.url) as endpoint:
        assert read_listing(endpoint).repositories == ("demo/hello", "mysql")


@contextmanager
def web_ui(registry: FakeRegistry) -> Iterator[Endpoint]:
    """The double of the web UI, which queries a registry with this content over HTTP."""

    def reply(target: str) -> bytes:
        path, _, query = target.partition("?")
        if not path.endswith("_catalog"):
            return answer(200, {"tags": registry.tags(path.removeprefix("/v2/").removesuffix("/tags/list"))})
        options = dict(part.split("=") for part in query.split("&"))
        last, size = options.get("last", "").replace("%2F", "/"), int(options["n"])
        names = [name for name in sorted(registry.content) if name > last]
        link = f'</v2/_catalog?last={names[size - 1]}&n={size}>; rel="next"' if len(names) > size else ""
        return answer(200, {"repositories": names[:size]}, **({"Link": link} if link else {}))

    with (
        Loopback(lambda request: [reply(request.target)]) as loopback,
        Server(("127.0.0.1", 0), Settings.of({"REGISTRY_URL": f"{loopback.url}/v2"})) as server,
    ):
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            with Endpoint(f"http://127.0.0.1:{server.server_port}") as endpoint:
                yield endpoint
        finally:
            server.shutdown()
            thread.join()


def registry_with(*names: str, emptied: tuple[str, ...] = ()) -> FakeRegistry:
    registry = FakeRegistry(emptied)
    for name in names:
        registry.push(name, "1", "layer")
    return registry


def test_all_pages_are_read_up_to_a_limit() -> None:
    names = [f"app/{number:03}" for number in range(150)]
    registry = registry_with(*names, emptied=("emptied",))
    with web_ui(registry) as endpoint:
        listing = read_listing(endpoint)
        part = read_listing(endpoint, pages=1)
    assert (listing.repositories, listing.complete) == (tuple(names), True)
    assert compare(listing, registry).holds
    assert (part.repositories, part.complete) == (tuple(names[:100]), False)
    assert compare(part, registry).holds  # other repositories are not compared
    assert not compare(replace(part, repositories=part.repositories[1:]), registry).holds


def test_repositories_without_tags_are_no_difference() -> None:
    registry = registry_with("demo/hello", "mysql", emptied=("emptied",))
    outcome = compare(Listing(("demo/hello", "mysql")), registry)
    assert (outcome.holds, outcome.text) == (True, "both list 2 repositories: demo/hello, mysql")
    assert compare(Listing((), complete=False), FakeRegistry(["emptied"])).holds


def test_differences_are_named_on_both_sides() -> None:
    registry = registry_with("demo/hello", "mysql", emptied=("emptied",))
    outcome = compare(Listing(("demo/hello", "gone")), registry)
    assert not outcome.holds
    assert outcome.text == "missing in the web UI: mysql; missing in the registry: gone"
    assert outcome.table is not None
    assert outcome.table.values.tolist() == [["mysql", "✓ listed", "✗ missing"], ["gone", "✗ missing", "✓ listed"]]
    assert "the web UI shows: Connection refused" in compare(Listing((), text="Connection refused"), registry).text


def test_a_version_without_pages_is_recognized() -> None:
    names = [f"app/{number:03}" for number in range(101)]
    outcome = compare(Listing(tuple(names[:100])), registry_with(*names))
    assert "missing in the web UI: app/100; this version lists only the first 100" in outcome.text
    assert "from 0.1.0 on" in (outcome.hint or "")


def test_two_empty_lists_are_equal() -> None:
    outcome = compare(Listing(()), FakeRegistry())
    assert outcome.holds
    assert "both are empty: an image that is pushed (section 7.4) must appear there" in outcome.text


# variables


def test_each_generation_gets_its_variables_read_only() -> None:
    assert variables(site("host_port")) == {
        "REGISTRY_HOST": "198.51.100.11",
        "REGISTRY_PORT": "8600",
        "READONLY": "true",
    }
    assert variables(SITE) == {
        "REGISTRY_URL": "http://198.51.100.11:8600/v2",
        "REGISTRY_NAME": "198.51.100.11:8600",
        "REGISTRY_READONLY": "true",
    }


def test_the_password_of_the_registry_stays_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TEST_REGISTRY_PASSWORD", "correct horse")
    environment = variables(site(more=SECURE))
    assert environment["REGISTRY_URL"] == "https://198.51.100.11:8600/v2"
    assert environment["REGISTRY_TRUST_ANY_SSL"] == "true"
    secret = environment["REGISTRY_BASIC_AUTH"]
    assert isinstance(secret, Secret)
    assert secret.reveal() == "cmVhZGVyOmNvcnJlY3QgaG9yc2U="
    assert redact("Setting basic auth header: cmVhZGVyOmNvcnJlY3QgaG9yc2U=") == "Setting basic auth header: ***"
    change = container(site(more=SECURE)).plan(with_containers(images={"sha256:1": {}}, tagged="sha256:1").state())
    assert change is not None
    assert "env REGISTRY_BASIC_AUTH: (secret)" in change.diff


@pytest.mark.parametrize(
    ("environment", "generation", "address"),
    [
        ({"REGISTRY_HOST": "h", "REGISTRY_PORT": "8600"}, "host_port", ("h", 8600)),
        ({"REGISTRY_URL": "http://h:8600/v2"}, "url", ("h", 8600)),
        ({"REGISTRY_URL": "https://h/v2"}, "url", ("h", 443)),
        ({"REGISTRY_HOST": "h", "REGISTRY_PORT": "8600"}, "url", ("localhost", 5000)),
        ({"REGISTRY_URL": "http://h:8600/v2"}, "host_port", ("localhost", 5000)),
        ({"REGISTRY_HOST": "h", "REGISTRY_PORT": "eighty"}, "host_port", None),
        ({"REGISTRY_URL": "h:8600"}, "url", None),
    ],
)
def test_variables_decide_which_registry_is_queried(
    environment: dict[str, str], generation: str, address: tuple[str, int] | None
) -> None:
    assert queried_address(environment, generation) == address


@pytest.mark.parametrize(
    ("tag", "generation"),
    [
        ("hyper/docker-registry-web:v0.0.4", "host_port"),
        ("hyper/docker-registry-web:v0.1.2", "url"),
        ("lab/registry-web:0.1", "url"),
        ("hyper/docker-registry-web:auth-experimental", None),
        ("198.51.100.11:8600/registry-web", None),
    ],
)
def test_the_version_of_an_image_decides_on_its_variables(tag: str, generation: str | None) -> None:
    assert generation_of(tag) == generation


@pytest.mark.parametrize(
    ("variables", "tag", "marks"),
    [
        ("url", "lab/registry-web:0.1", ["–", "–", "✓"]),
        ("host_port", "hyper/docker-registry-web:v0.0.4", ["–", "✓", "–"]),
        ("host_port", "hyper/docker-registry-web:v0.1.2", ["–", "✗", "–"]),
    ],
)
def test_the_suitable_image_is_marked(
    monkeypatch: pytest.MonkeyPatch, variables: str, tag: str, marks: list[str]
) -> None:
    for version, expected in (("2", marks), ("1", [mark.replace("✓", "✗") for mark in marks]), ("", None)):
        monkeypatch.setattr(chapter, "_api_version", lambda _, version=version: (version, f"API {version}"))
        states = [state[0] for state in chapter.choice(site(variables, tag=tag)).frame["on this site"]]
        assert states == expected if expected else "✓" not in states


# the address of the registry (8.3.4)

HOSTS = {host.name: host for host in SITE.hosts}
URL = {"REGISTRY_URL": "http://198.51.100.11:8600/v2"}


def registry_container(port: int = 8600, **state: Any) -> ContainerReport:
    return ContainerReport(HOSTS["node1"], "registry", "", inspected("registry", port, 5000, {}, **state))


def web_container(environment: dict[str, str] = URL, port: int = 8400, **state: Any) -> ContainerReport:
    details = inspected("registry-web", port, 8080, environment, **state)
    return ContainerReport(HOSTS["node2"], "registry-web", "", details)


MISSING = ContainerReport(HOSTS["node2"], "registry-web", "there is no container registry-web")


def test_the_web_ui_queries_the_published_address() -> None:
    assert queries_registry(SITE, [web_container()], registry_container()).holds


@pytest.mark.parametrize(
    ("environment", "port", "message"),
    [
        (
            {"REGISTRY_URL": "http://198.51.100.11:5000/v2"},
            8600,
            "queries port 5000, the registry is at 198",
        ),
        (URL, 8601, "queries port 8600, the registry is at 198.51.100.11:8601"),
        (
            {"REGISTRY_URL": "http://198.51.100.12:8600/v2"},
            8600,
            "queries 198.51.100.12, the registry is on 198",
        ),
        ({}, 8600, "queries port 5000"),
        ({"REGISTRY_URL": "?"}, 8600, "its variables contain no valid address"),
    ],
)
def test_another_address_is_reported(environment: dict[str, str], port: int, message: str) -> None:
    outcome = queries_registry(SITE, [web_container(environment)], registry_container(port))
    assert (outcome.holds, outcome.evaluated) == (False, True)
    assert message in outcome.text


def test_without_a_container_the_address_is_not_evaluated() -> None:
    outcome = queries_registry(SITE, [MISSING], registry_container())
    assert (outcome.holds, outcome.evaluated) == (False, False)


# who gets an answer from whom (8.3.2)


def local_reply(port: int) -> Reply:
    done = subprocess.run(["sh", "-s"], input=registry_script(port), text=True, capture_output=True, check=True)
    return read_reply(Output(done.stdout, done.stderr, 0), "local")


def test_only_a_line_of_http_is_an_answer() -> None:
    with Loopback(lambda _: [b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"]) as server:
        reply = local_reply(server.port)
        assert server.requests[0].target == "/v2/"
    assert (reply, reply.answered) == (Reply(line="HTTP/1.1 401 Unauthorized"), True)
    with Loopback(lambda _: []) as mute:
        assert local_reply(mute.port) == Reply(error="the connection ended without an answer")
    refused = local_reply(mute.port)
    assert (refused, refused.silent) == (Reply(error="Connection refused"), True)


@pytest.mark.parametrize("output", ["", "local=1 nsenter: cannot open /proc/4711/ns/net: No such file\n"])
def test_a_test_that_could_not_run_has_no_result(output: str) -> None:
    reply = read_reply(Output(output, "", 0), "local")
    assert (reply.answered, reply.silent) == (False, False)


# the causes (8.3.2)

HTTP, REFUSED = Reply(line="HTTP/1.1 200 OK"), Reply(error="Connection refused")
UNREACHABLE = EndpointUnreachable("http://198.51.100.11:8600: Connection refused", "start it")
NOT_LISTED = CheckOutcome(False, "missing in the web UI: demo/hello; the web UI shows: ConnectionRefusedError")
REGISTRY = ServiceReport(registry_container(), HTTP)
WEB_UI = WebUiReport(web_container(), HTTP, None, HTTP, CheckOutcome(True, "both list 1 repository"))


def causes(registry: ServiceReport, *web_uis: WebUiReport, described: Site = SITE) -> list[tuple[str, str]]:
    return [(finding.subject, finding.cause) for finding in diagnose.diagnose(described, registry, web_uis)]


def test_a_web_ui_that_lists_the_registry_has_no_fault() -> None:
    assert causes(REGISTRY, WEB_UI) == []


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"container": registry_container(Running=False, Status="exited")}, "registry: container not running"),
        ({"container": registry_container(port=8601)}, "registry: container published at another port"),
        ({"local": REFUSED}, "registry: container running but not answering"),
        ({"error": UNREACHABLE}, "network: registry unreachable from this machine"),
        ({"error": UNREACHABLE, "local": Reply()}, "registry: no valid answer"),
    ],
)
def test_a_fault_of_the_registry_is_found(changes: dict[str, Any], cause: str) -> None:
    assert causes(replace(REGISTRY, **changes), WEB_UI) == [("node1", cause)]


@pytest.mark.parametrize(
    "error",
    [
        RegistryTooOld("it speaks API 1", "use the image atcol/docker-registry-ui"),
        TlsMismatch("it requires TLS", "set registry.security: tls"),
        CredentialsRefused("it asks for credentials", "set registry.user"),
    ],
)
def test_an_unexpected_answer_of_the_registry_is_no_network_fault(error: RunbookError) -> None:
    web_ui = replace(WEB_UI, listing=CheckOutcome.of_error(error))
    (finding,) = diagnose.diagnose(SITE, replace(REGISTRY, error=error), [web_ui])
    assert (finding.subject, finding.cause) == ("node1", "registry: no valid answer")
    assert (finding.evidence, finding.hint) == (error.message, error.hint)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"container": MISSING, "local": REFUSED}, "web UI: container missing"),
        ({"container": web_container(Restarting=True)}, "web UI: container not running"),
        (
            {"local": Reply(error="the connection ended without an answer")},
            "web UI: container running but not answering",
        ),
        ({"error": UNREACHABLE}, "network: web UI unreachable from this machine"),
        ({"registry": Reply(error="No route to host")}, "network: web UI cannot reach the registry"),
        ({"registry": Reply(error="no answer within 8 s")}, "network: web UI cannot reach the registry"),
        ({"container": web_container({})}, "variables: they name another registry"),
        (
            {"container": web_container({"REGISTRY_URL": "http://localhost:8600/v2"})},
            "variables: they name another registry",
        ),
        ({}, "web UI: does not list the registry's repositories"),
    ],
)
def test_a_fault_of_the_web_ui_is_found(changes: dict[str, Any], cause: str) -> None:
    assert causes(REGISTRY, replace(WEB_UI, **{"listing": NOT_LISTED, **changes})) == [("node2", cause)]


def test_each_web_ui_is_diagnosed_by_itself() -> None:
    other = replace(WEB_UI, container=replace(web_container(), host=HOSTS["node1"]), listing=NOT_LISTED)
    assert causes(REGISTRY, replace(WEB_UI, error=UNREACHABLE), other) == [
        ("node2", "network: web UI unreachable from this machine"),
        ("node1", "web UI: does not list the registry's repositories"),
    ]


def test_consequences_of_a_fault_are_not_reported() -> None:
    stopped = ServiceReport(registry_container(Running=False), REFUSED, UNREACHABLE)
    web_ui = replace(WEB_UI, registry=REFUSED, listing=NOT_LISTED)
    assert causes(stopped, web_ui) == [("node1", "registry: container not running")]


def test_independent_faults_are_all_reported() -> None:
    web_ui = replace(WEB_UI, container=web_container(Running=False))
    assert causes(replace(REGISTRY, container=registry_container(Running=False)), web_ui) == [
        ("node1", "registry: container not running"),
        ("node2", "web UI: container not running"),
    ]


def test_wrong_variables_are_shown_with_the_expected_value() -> None:
    wrong = replace(WEB_UI, container=web_container({"REGISTRY_URL": "http://localhost:8600/v2"}), listing=NOT_LISTED)
    (finding,) = diagnose.diagnose(SITE, REGISTRY, [wrong])
    assert finding.evidence == (
        "REGISTRY_URL is http://localhost:8600/v2, expected http://198.51.100.11:8600/v2; "
        "within a container localhost is the container itself"
    )


def test_secret_variables_are_not_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TEST_REGISTRY_PASSWORD", "correct horse")
    environment = {"REGISTRY_URL": "https://198.51.100.11:8600/v2", "REGISTRY_TRUST_ANY_SSL": "true"}
    for more, current in (({}, "not set"), ({"REGISTRY_BASIC_AUTH": "b2xkOm9sZA=="}, "another secret")):
        web_ui = replace(WEB_UI, container=web_container({**environment, **more}))
        (finding,) = diagnose.diagnose(site(more=SECURE), REGISTRY, [web_ui])
        assert finding.evidence == f"REGISTRY_BASIC_AUTH is {current}, expected the secret of the parameters"


@pytest.mark.parametrize(
    ("tag", "text"),
    [
        ("hyper/docker-registry-web:v0.1.2", "missing in the web UI: demo/hello"),
        ("own/page:latest-but-one", "the web UI shows: localhost:5000 Connection refused"),
    ],
)
def test_variables_that_the_image_ignores_are_reported(tag: str, text: str) -> None:
    report = web_container({"REGISTRY_HOST": "198.51.100.11", "REGISTRY_PORT": "8600"})
    details = {**report.inspected, "Config": {**report.inspected["Config"], "Image": tag}}
    web_ui = replace(WEB_UI, container=replace(report, inspected=details), listing=CheckOutcome(False, text))
    (finding,) = diagnose.diagnose(site("host_port", tag="hyper/docker-registry-web:v0.1.2"), REGISTRY, [web_ui])
    assert finding.cause == "variables: not supported by the image"
    assert finding.hint == "set registry_web.variables: url in the parameters, then run section 8.2"


def test_the_last_error_in_the_log_is_evidence() -> None:
    log = ("INFO started", "ERROR Can't access registry: timed out", "INFO GET /")
    web_ui = replace(WEB_UI, container=replace(web_container(), log=log), registry=REFUSED)
    (finding,) = diagnose.diagnose(SITE, REGISTRY, [web_ui])
    assert finding.evidence.endswith("; its log: ERROR Can't access registry: timed out")


def test_a_web_ui_that_answers_with_an_error_is_reachable() -> None:
    reply = Answer("http://198.51.100.12:8400/", 500, {}, b"An error has occurred")
    error: RunbookError = UnexpectedAnswer("status 500: An error has occurred", answer=reply)
    web_ui = replace(WEB_UI, error=error, listing=CheckOutcome.of_error(error))
    assert causes(REGISTRY, web_ui) == [("node2", "web UI: does not list the registry's repositories")]


# the chapter


def test_a_missing_archive_is_reported_before_the_upload(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (working_directory / "web.tar").write_bytes(b"tar")
    (working_directory / "site.yml").write_text(parameters().replace("0" * 64, sha256(b"tar")))
    deadlines: list[float] = []

    def apply(hosts: Hosts, steps: object, name: str = "", deadline: float = DEADLINE) -> ApplyResult:
        deadlines.append(deadline)
        return ApplyResult(name, hosts.mode, ())

    monkeypatch.setattr(Hosts, "apply", apply)
    opened = chapter.RegistryWeb.open("site.yml", "apply")
    try:
        opened.image()
        (working_directory / "web.tar").unlink()
        with pytest.raises(ParameterError, match=r"web\.tar"):
            opened.image()
    finally:
        opened.close()
    assert deadlines == [UPLOAD_DEADLINE]  # more than other steps have


def test_the_password_is_masked_in_logs_from_the_start(
    working_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (working_directory / "site.yml").write_text(parameters(more=SECURE))
    with pytest.raises(ParameterError, match="TEST_REGISTRY_PASSWORD"):
        chapter.RegistryWeb.open("site.yml")
    monkeypatch.setenv("TEST_REGISTRY_PASSWORD", "staple battery")
    chapter.RegistryWeb.open("site.yml").close()
    encoded = base64.b64encode(b"reader:staple battery").decode()
    host = with_containers({"Name": "/registry-web"}, log=[f"Setting basic auth header: {encoded}"])
    assert ContainerReport.read(HOSTS["node2"], "registry-web", host.facts()).log == ("Setting basic auth header: ***",)
