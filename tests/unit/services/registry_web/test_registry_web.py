"""Chapter 8 without hosts: what a web UI lists, its variables, and which cause follows from which reports."""

import base64
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from rehearsal.doubles.registry_web.server import Server, Settings
from runbook._util.hashing import sha256
from runbook.cluster.causes import ExaminedCluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import DEADLINE, UPLOAD_DEADLINE, Hosts
from runbook.engine.results import ApplyResult
from runbook.errors import (
    EndpointUnreachable,
    ParameterError,
    RunbookError,
)
from runbook.hosts.facts.firewall import FilterRules
from runbook.hosts.facts.replies import HttpReply, Reply
from runbook.secrets import Secret, redact
from runbook.services.common.http.client import Endpoint
from runbook.services.registry.container import ContainerReport
from runbook.services.registry.questions import is_read_only
from runbook.services.registry_web import chapter
from runbook.services.registry_web.checks import compare, queries_registry
from runbook.services.registry_web.client import Listing, read_listing
from runbook.services.registry_web.rules import web_ui as rules
from runbook.services.registry_web.steps import container, generation_of, queried_address, variables
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.doubles.http_server import Loopback, answer
from tests.support.doubles.registry import FakeRegistry
from tests.support.models.cluster import ModelCluster
from tests.support.models.containers import with_containers
from tests.support.samples.registry_site import inspected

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
    change = container(site(more=SECURE)).plan_on(
        with_containers(images={"sha256:1": {}}, tagged="sha256:1").facts(), frozenset()
    )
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
        monkeypatch.setattr(chapter, "_detect_api_version", lambda _, version=version: (version, f"API {version}"))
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


# the causes (8.3.2)

HTTP, REFUSED = Reply("HTTP/1.1 200 OK"), Reply(error="Connection refused")
UNREACHABLE = EndpointUnreachable("http://198.51.100.11:8600: Connection refused", "start it")
NOT_LISTED = CheckOutcome(False, "missing in the web UI: demo/hello; the web UI shows: ConnectionRefusedError")


def found(
    container: ContainerReport,
    listing: CheckOutcome | RunbookError = NOT_LISTED,
    *,
    own: Reply = HTTP,
    registry: Reply = HTTP,
    ping: RunbookError | bool = False,
    described: Site = SITE,
) -> list[Finding]:
    """Run the rule. `own` and `registry` are the replies within the container, `ping` that of the registry here."""
    host = with_containers(*filter(None, [container.inspected]), log=container.log)
    host.given |= {HttpReply: lambda fact: registry if fact.path == "/v2/" else own, FilterRules: None}
    answers = {is_read_only: ping, rules.listings: {"node2": listing}}
    return ModelCluster(described, {"node2": host}, answers).found(rules.lists, "node2")


def test_a_web_ui_that_lists_the_registry_has_no_fault() -> None:
    assert found(web_container(), CheckOutcome(True, "both list 1 repository")) == []


@pytest.mark.parametrize(
    ("container", "changes", "cause"),
    [
        (MISSING, {"listing": UNREACHABLE}, "container missing"),
        (web_container(Restarting=True), {"listing": UNREACHABLE}, "container exits by itself"),
        (web_container(), {"listing": UNREACHABLE, "own": REFUSED}, "container running but not answering"),
        (web_container(), {"listing": UNREACHABLE}, "unreachable from this machine"),
        (web_container(), {"registry": Reply(error="No route to host")}, "it cannot reach the registry"),
        (web_container({}), {}, "its variables name another registry"),
        (web_container(), {}, "does not list the registry's repositories"),
        (
            replace(web_container(), log=("PKIX path building failed",)),
            {},
            "its Java does not trust the registry's certificate",
        ),
    ],
)
def test_a_fault_of_the_web_ui_is_found(container: ContainerReport, changes: dict[str, Any], cause: str) -> None:
    assert [(item.subject, item.cause) for item in found(container, **changes)] == [("node2", f"web UI: {cause}")]


def test_beside_a_silent_registry_only_an_independent_fault_is_reported() -> None:
    assert found(web_container(), registry=REFUSED, ping=UNREACHABLE) == []
    assert [item.id for item in found(web_container(Running=False), ping=UNREACHABLE)] == ["container.stopped"]


def test_wrong_variables_are_shown_with_the_expected_value() -> None:
    (finding,) = found(web_container({"REGISTRY_URL": "http://localhost:8600/v2"}))
    assert finding.evidence == (
        "REGISTRY_URL is http://localhost:8600/v2, expected http://198.51.100.11:8600/v2; "
        "within a container localhost is the container itself"
    )


def test_secret_variables_are_not_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TEST_REGISTRY_PASSWORD", "correct horse")
    environment = {"REGISTRY_URL": "https://198.51.100.11:8600/v2", "REGISTRY_TRUST_ANY_SSL": "true"}
    for more, current in (({}, "not set"), ({"REGISTRY_BASIC_AUTH": "b2xkOm9sZA=="}, "another secret")):
        (finding,) = found(web_container({**environment, **more}), described=site(more=SECURE))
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
    report.inspected["Config"]["Image"] = tag
    described = site("host_port", tag="hyper/docker-registry-web:v0.1.2")
    (finding,) = found(report, CheckOutcome(False, text), described=described)
    assert finding.id == "web-ui.variables-ignored"
    assert finding.hint == "set registry_web.variables: url in the parameters, then apply chapter 8"


def test_the_last_error_in_the_log_is_evidence() -> None:
    log = ("INFO started", "ERROR Can't access registry: timed out", "INFO GET /")
    (finding,) = found(replace(web_container(), log=log), registry=REFUSED)
    assert finding.evidence.endswith("; its log: ERROR Can't access registry: timed out")


def test_a_web_ui_that_answers_with_an_error_is_reachable(monkeypatch: pytest.MonkeyPatch) -> None:
    with Loopback(lambda _: [answer(500, "An error has occurred")]) as broken:
        monkeypatch.setattr(rules, "web_ui", lambda *_: Endpoint(broken.url))
        listing = rules.listings(ExaminedCluster(SITE))["node2"]
    assert [item.id for item in found(web_container(), listing)] == ["web-ui.not-listed"]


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
        opened.load_image()
        (working_directory / "web.tar").unlink()
        with pytest.raises(ParameterError, match=r"web\.tar"):
            opened.load_image()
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
    host = with_containers({"Name": "/registry-web", "Config": {}}, log=[f"Setting basic auth header: {encoded}"])
    assert ContainerReport.read(HOSTS["node2"], "registry-web", host.facts()).log == ("Setting basic auth header: ***",)
