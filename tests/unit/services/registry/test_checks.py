"""Checks of chapter 7 with images: which image is used, and what remains on hosts and in the registry."""

import json
import os
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.engine.targets import Targets
from runbook.errors import CheckFailed, EndpointUnreachable, ManifestUnknown
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.hosts.ssh.shell import Piece, question
from runbook.services.registry import checks
from runbook.services.registry.checks import DockerCommand
from runbook.services.registry.client import Registry
from runbook.services.registry.manifests import ImageConfig
from tests.support.doubles.registry import FakeRegistry, image
from tests.support.hosts.local import LocalHost, write_program
from tests.support.models.host import ModelHost, on_models
from tests.support.samples.registry_site import ADDRESS, TLS, ZERO, site


class FakeHosts:
    """Hosts of the site that print the same output to every script."""

    site = site()

    def __init__(self, output: str = "", mode: Mode = Mode.PLAN) -> None:
        self.output = output
        self.mode = mode

    def run(self, script: str) -> dict[str, Output]:
        return {"node1": Output(self.output, "", 0)}


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch) -> FakeRegistry:
    registry = FakeRegistry()
    monkeypatch.setattr(Registry, "of", lambda site: registry)
    return registry


# the image of the round trip


def test_the_userland_or_the_smallest_archive_is_pushed(tmp_path: Path) -> None:
    images = f'  big: {{tag: "big:1", file: big.tar, sha256: "{ZERO}"}}\n'
    images += f'  small: {{tag: "small:1", file: s.tar, sha256: "{ZERO}"}}\n'
    for name, size in (("big.tar", 9), ("s.tar", 2), ("registry.tar", 5)):
        (tmp_path / name).write_bytes(b"x" * size)
    assert checks.round_trip_image(site(images=images, directory=tmp_path)) == "small:1"
    images += f'  userland: {{tag: "lab/userland:1", file: big.tar, sha256: "{ZERO}"}}\n'
    assert checks.round_trip_image(site(images=images, directory=tmp_path)) == "lab/userland:1"


@pytest.mark.parametrize(
    ("tag", "name"),
    [
        ("lab/userland:1", f"{ADDRESS}/lab/userland:1"),
        ("ubuntu:14.04", f"{ADDRESS}/ubuntu:14.04"),
        ("quay.io/team/app:2", f"{ADDRESS}/team/app:2"),
        ("localhost:5000/app:2", f"{ADDRESS}/app:2"),
    ],
)
def test_an_image_is_named_after_the_registry(tag: str, name: str) -> None:
    assert checks.name_in_registry(ADDRESS, tag) == name


def test_a_plan_pushes_nothing() -> None:
    outcome = checks.round_trip(FakeHosts())  # type: ignore[arg-type]
    assert (outcome.holds, outcome.evaluated) == (False, False)


USERLAND = f'  userland: {{tag: "lab/userland:1", file: u.tar, sha256: "{ZERO}"}}\n'
PUSH = ("node1", f"push {ADDRESS}/lab/userland:1")


def recording(mode: Mode, selected: frozenset[str] | None = None) -> AbstractContextManager[None]:
    hosts = Hosts.of(site(images=USERLAND), mode=mode)
    return checks.recording_push(replace(hosts, targets=Targets(selected=selected)))


def steps(emitted: list[events.Event]) -> list[tuple[object, ...]]:
    results = [event for event in emitted if event["event"] != "active_check"]
    return [(step["host"], step["step"], step["status"], step.get("uncertain", False)) for step in results]


def refuse(request: str) -> None:
    raise EndpointUnreachable("connection refused")


@pytest.mark.parametrize(("mode", "status"), [(Mode.PLAN, "would change"), (Mode.APPLY, "changed")])
def test_only_the_first_push_is_a_change(
    registry: FakeRegistry, emitted: list[events.Event], mode: Mode, status: str
) -> None:
    for _ in range(2):
        with recording(mode):
            registry.push("lab/userland", "1", "layer")
        assert steps(emitted) == [(*PUSH, status, False)]


def test_a_silent_registry_makes_the_plan_uncertain(registry: FakeRegistry, emitted: list[events.Event]) -> None:
    registry.before = refuse
    with recording(Mode.PLAN):
        assert steps(emitted) == [(*PUSH, "would change", True)]
    assert "if the registry lacks it" in emitted[-1]["summary"]


def test_a_plan_lists_the_push_of_an_image_that_the_registry_has(
    registry: FakeRegistry, emitted: list[events.Event]
) -> None:
    registry.push("lab/userland", "1", "layer")
    with recording(Mode.PLAN):
        assert [(event["text"], event["state"]) for event in emitted] == [
            ("push and pull of lab/userland:1", "planned")
        ]


def test_nothing_is_pushed_to_a_silent_registry(registry: FakeRegistry) -> None:
    registry.before = refuse
    with pytest.raises(EndpointUnreachable), recording(Mode.APPLY):
        pytest.fail("the check has run")


@pytest.mark.parametrize(
    ("mode", "selected"), [(Mode.VERIFY, None), (Mode.PLAN, frozenset({"node1"})), (Mode.APPLY, frozenset({"node1"}))]
)
def test_a_run_that_pushes_nothing_records_no_push(
    registry: FakeRegistry, emitted: list[events.Event], mode: Mode, selected: frozenset[str] | None
) -> None:
    with recording(mode, selected):
        assert not registry.requests
    assert emitted == []


@pytest.mark.parametrize(
    ("has_arrived", "answers", "is_change"), [(True, True, True), (False, True, False), (True, False, False)]
)
def test_after_a_failed_check_the_registry_says_whether_it_has_changed(
    registry: FakeRegistry, emitted: list[events.Event], has_arrived: bool, answers: bool, is_change: bool
) -> None:
    def fail() -> None:
        if has_arrived:
            registry.push("lab/userland", "1", "layer")
        if not answers:
            registry.before = refuse
        raise CheckFailed("a disk is full")

    with pytest.raises(CheckFailed, match="a disk is full"), recording(Mode.APPLY):
        fail()
    assert steps(emitted) == ([(*PUSH, "changed", False)] if is_change else [])


OTHER = f"sha256:{'b' * 64}"


@pytest.mark.parametrize(
    ("on_host", "current", "in_registry", "conflict"),
    [
        ("own", "", None, ""),
        ("own", "own", None, ""),
        ("own", OTHER, None, "node1: node1:5000/a:1 and lab/userland:1 are different images"),
        ("own", "", "own", ""),
        ("own", "", "other", "a:1 in the registry differs from lab/userland:1 on node1"),
        ("", "", "other", ""),  # the push will report that there is no such image
    ],
)
def test_the_name_of_another_image_is_not_used(
    registry: FakeRegistry,
    monkeypatch: pytest.MonkeyPatch,
    on_host: str,
    current: str,
    in_registry: str | None,
    conflict: str,
) -> None:
    own = image("own").config
    assert own is not None
    if in_registry:
        registry.push("a", "1", in_registry)
    ids = {"lab/userland:1": on_host, "node1:5000/a:1": current}
    images = {name: ImageDetails({"Id": value.replace("own", own.digest)}) for name, value in ids.items() if value}
    on_models(monkeypatch, lambda name: ModelHost(given={InspectedImage: lambda fact: images.get(fact.id)}))
    with Hosts.of(site(), "registry") as hosts:
        assert checks.name_conflict(hosts, "lab/userland:1", "node1:5000/a:1", "a", "1") == conflict


# the image that is pulled after a garbage collection


def smallest(registry: FakeRegistry) -> str | None:
    chosen = checks.smallest_image(registry)
    return chosen and f"{chosen[0].repository}:{chosen[1]}"


def test_the_smallest_image_is_pulled() -> None:
    registry = FakeRegistry(f"a/emptied-{number}" for number in range(50))
    assert smallest(registry) is None
    registry.push("b/big", "1", "a layer of much content")
    registry.push("b/small", "1", "layer")
    registry.push_index("b/small", "0", "1")
    registry.push("c/small", "1", "layer", "and another")
    registry.push("d/small", "1", "layer")
    assert smallest(registry) == "d/small:1"  # not the index, whose tag is the first of b/small


def test_a_chart_is_not_pulled(monkeypatch: pytest.MonkeyPatch) -> None:
    registry = FakeRegistry()
    registry.push("a/chart", "1", "")
    monkeypatch.setattr(registry, "image_config", lambda *_: ImageConfig())
    assert smallest(registry) is None


def test_a_registry_with_only_lost_images_is_not_empty() -> None:
    registry = FakeRegistry()
    for name in ("a", "b"):
        registry.push(name, "1", "layer")

    def lose_manifests(request: str) -> None:
        if request == "manifest":
            raise ManifestUnknown("MANIFEST_UNKNOWN: manifest unknown")

    registry.before = lose_manifests
    with pytest.raises(ManifestUnknown):
        smallest(registry)


def test_an_image_that_is_damaged_on_the_disk_is_reported(
    registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host that has its layers would pull it without an error."""
    registry.push("a", "1", "layer")
    monkeypatch.setattr(checks, "on_disk", lambda *_: CheckOutcome(False, "damaged: abc"))
    outcome = checks.pullable(FakeHosts())  # type: ignore[arg-type]
    assert (outcome.holds, outcome.text) == (False, "a:1: damaged: abc")


# Docker's client


def test_digests_are_read_from_the_output_of_docker() -> None:
    digest = f"sha256:{'a' * 64}"
    pushed = DockerCommand("push", 0, f"The push refers to repository [x]\n1: digest: {digest} size: 527\n")
    pulled = DockerCommand("pull", 0, f"1: Pulling from lab/userland\nDigest: {digest}\nStatus: Image is up to date\n")
    assert pushed.digest == pulled.digest == digest
    assert DockerCommand("tag", 0, "").digest == ""


def test_credentials_are_in_no_command_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REGISTRY_TEST_PASSWORD", "correct horse battery")
    secure = site(f"{TLS}, user: operator, password: 'env:REGISTRY_TEST_PASSWORD'")
    assert json.loads(checks.client_config(secure))["auths"].keys() == {ADDRESS}
    script = checks.pull_script(secure, f"{ADDRESS}/a:1")
    assert "correct" not in script
    assert 'rm -rf "$DOCKER_CONFIG"\' EXIT' in script
    assert checks.client_config(site()) == "{}"


DOCKER = """\
#!/bin/sh
# Stores images as files in $IMAGES, named by their tags, with their ids in them. The command $FAILS fails.
file() { echo "$IMAGES/$(echo "$1" | tr / _)"; }
case $1 in
inspect) for name; do :; done; cat "$(file "$name")" ;;
tag) if [ -e "$(file "$2")" ]; then cp "$(file "$2")" "$(file "$3")"; else echo "$2" > "$(file "$3")"; fi ;;
rmi) rm "$(file "$2")" ;;
push) case $FAILS in push) echo refused; exit 1 ;; esac ;;
pull) case $FAILS in pull) echo refused; exit 1 ;; esac; echo id > "$(file "$2")" ;;
esac
"""


@pytest.mark.parametrize("had", [True, False])
@pytest.mark.parametrize("fails", ["", "push", "pull"])
def test_a_host_keeps_exactly_the_tags_that_it_had(tmp_path: Path, host: LocalHost, fails: str, had: bool) -> None:
    tag, name = "lab/userland:1", f"{ADDRESS}/lab/userland:1"
    images, program = tmp_path / "images", tmp_path / "bin/docker"
    for directory in (images, program.parent):
        directory.mkdir()
    program.write_text(DOCKER)
    program.chmod(0o755)
    for existing in (tag, name) if had else (tag,):
        (images / existing.replace("/", "_")).write_text("id\n")
    before = {file.name: file.read_text() for file in images.iterdir()}
    path = f"{program.parent}:{os.environ['PATH']}"
    host.environment = {"PATH": path, "IMAGES": str(images), "FAILS": fails}
    write_program(program.parent, "sleep", "exit 1")  # the watch for progress would hold the output open for a second
    script = checks.round_trip_script(site(), tag, name).replace("/run/", f"{tmp_path}/")
    frame = host.run(Piece("0", question(script)))["0"]
    commands = checks._parse_commands(Output(frame.out, frame.err, frame.status))
    assert [command.name for command in commands if command.status] == [fails] * bool(fails)
    assert {file.name: file.read_text() for file in images.iterdir()} == before


def test_a_registry_with_only_indexes_is_not_empty(registry: FakeRegistry) -> None:
    assert not checks.pullable(FakeHosts()).applies
    registry.push("a", "1", "layer")
    registry.push_index("a", "0", "1")
    outcome = checks.pullable(FakeHosts())
    assert (outcome.applies, outcome.evaluated) == (True, False)
