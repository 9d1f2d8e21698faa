"""A move of the registry overwrites no tag unasked, and gives no app an image that cannot be pulled."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import CheckFailed, GateRefused, StepFailed
from runbook.operations.lost import LostHosts
from runbook.operations.move_registry import MoveRegistry, chapter
from runbook.operations.move_registry.steps import AppImage, CopiedTags, ImageName, tags_of
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.registry import checks
from runbook.services.registry.chapter import RegistryChapter
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory, StoredFiles
from runbook.services.registry.manifests import Manifest
from runbook.site import Site
from runbook.steps import api
from tests.support.doubles.registry import FakeRegistry

OLD, NEW = "127.0.9.1:8600", "127.0.9.2:8600"
FEW = "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}"
DIGEST = f"sha256:{'a' * 64}"


def site_with_registry_on(number: int, hosts: tuple[int, ...] = (1, 2)) -> Site:
    roles = {1: "docker", 2: "docker, zookeeper, mesos_master, marathon"}
    entries = [
        f"- {{name: node{n}, address: 127.0.9.{n}, roles: [{roles[n]}{', registry' * (n == number)}]}}" for n in hosts
    ]
    images = f"images: {{registry: {{tag: 'registry:2.3.0', file: r.tar, sha256: '{'0' * 64}'}}}}"
    return Site.parse("\n".join(["name: test", FEW, images, "hosts:", *entries]), Path("test.yml"))


class CopyingRegistry(FakeRegistry):
    def copy(self, source: Registry, manifest: Manifest, reference: str, copied: dict[str, str]) -> None:
        self._count("copy")
        self.content.setdefault(manifest.repository, {})[reference] = manifest


@dataclass
class Move:
    """The registry moves from node1 to node2. `answer` decides at the gates, which `asked` lists."""

    old: CopyingRegistry = field(default_factory=CopyingRegistry)
    new: CopyingRegistry = field(default_factory=CopyingRegistry)
    apps: dict[str, dict[str, Any]] = field(default_factory=dict)
    steps: list[str] = field(default_factory=list)
    asked: list[GateRequest] = field(default_factory=list)
    answer: Callable[[GateRequest], bool] = lambda request: True

    def add_app(self, name: str, image: str, **container: object) -> None:
        self.apps[name] = {
            "id": name,
            "instances": 1,
            "tasks": [],
            "container": {"docker": {"image": image}, **container},
        }

    def image(self, app: str) -> str:
        return str(self.apps[app]["container"]["docker"]["image"])

    @property
    def approval(self) -> Approval:
        def ask(request: GateRequest, require_reason: bool) -> GateAnswer:
            self.asked.append(request)
            return GateAnswer(self.answer(request), "terminal")

        return Approval(terminal=ask)

    def operation(self, mode: Mode = Mode.APPLY, lost: str = "") -> MoveRegistry:
        previous, site = site_with_registry_on(1), site_with_registry_on(2, (2,) if lost else (1, 2))
        operation = MoveRegistry.included(replace(Hosts.of(site, mode=mode), approval=self.approval))
        operation._previous, operation._prefix = previous, f"{OLD}/"
        operation._lost = LostHosts(previous, site, frozenset(filter(None, [lost])))
        return operation


@pytest.fixture
def move(monkeypatch: pytest.MonkeyPatch) -> Move:
    move = Move()

    def set_image(marathon: Marathon, name: str, image: str) -> AppChange:
        move.apps[name]["container"]["docker"]["image"] = image
        return AppChange(name, "changed")

    monkeypatch.setattr(Registry, "of", lambda site: {OLD: move.old, NEW: move.new}[site.registry_address])
    monkeypatch.setattr(Hosts, "apply", lambda hosts, steps: move.steps.extend(step.label for step in steps))
    monkeypatch.setattr(StorageDirectory, "read", lambda directory, registry: StoredFiles())
    monkeypatch.setattr(Hosts, "read", lambda hosts, path: {host.name: "" for host in hosts})
    monkeypatch.setattr(MoveRegistry, "_is_read_only", lambda operation: False)
    monkeypatch.setattr(chapter, "require_desired_container", lambda hosts: [])
    monkeypatch.setattr(checks, "answers", lambda *_: CheckOutcome(True, "it answers"))
    monkeypatch.setattr(Marathon, "leader", lambda marathon: "127.0.9.2:8080")
    monkeypatch.setattr(Marathon, "apps", lambda marathon: list(move.apps.values()))
    monkeypatch.setattr(Marathon, "app", lambda marathon, name: move.apps[name])
    monkeypatch.setattr(Marathon, "set_image", set_image)
    monkeypatch.setattr(AppImage, "verify", lambda *_: None)
    monkeypatch.setattr("runbook.services.marathon.apps.shared_data._list_writers", lambda listing: ())
    return move


@pytest.fixture
def foreseen() -> Iterator[list[tuple[str, str]]]:
    """The name and the hash of each gate that a plan records."""
    gates: list[tuple[str, str]] = []

    def observe(event: events.Event) -> None:
        if event["event"] == "gate_expected":
            gates.append((event["name"], event["plan"]))

    unsubscribe = events.subscribe(observe)
    yield gates
    unsubscribe()


@pytest.mark.parametrize(
    ("image", "name"),
    [
        ("web/shop:1", ("web/shop", "1")),
        ("shop", ("shop", "latest")),
        (f"shop@{DIGEST}", ("shop", DIGEST)),
        (f"shop:1@{DIGEST}", ("shop", DIGEST)),
    ],
)
def test_image_names_are_read_as_docker_reads_them(image: str, name: tuple[str, str]) -> None:
    assert ImageName.parse(f"{OLD}/{image}") == name


# tags


def test_the_gate_names_the_settings_that_stay_behind(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chapter, "require_desired_container", lambda hosts: ["env REGISTRY_AUTH"])
    move.operation()._copy_tags()
    assert "are not copied: env REGISTRY_AUTH" in move.asked[0].question


def test_overwriting_is_asked_before_the_former_registry_changes(move: Move) -> None:
    older, newer = move.old.push("shop", "live", "v1"), move.new.push("shop", "live", "v2")
    move.old.push("shop", "other", "v0")
    move.answer = lambda request: request.name != "overwrite-tags"
    with pytest.raises(GateRefused):
        move.operation()._copy_tags()
    assert move.asked[-1].rows == [{"tag": "shop:live", "now": newer, "afterwards": older}]
    assert (tags_of(move.new), move.steps) == ({"shop:live": newer}, [])


def test_tag_that_is_pushed_during_the_question_asks_again(move: Move) -> None:
    move.old.push("shop", "live", "v1")
    move.answer = lambda request: request.name == "move-registry" and bool(move.new.push("shop", "live", "v2"))
    with pytest.raises(GateRefused, match="overwrite-tags"):
        move.operation()._copy_tags()


def test_approval_of_one_digest_does_not_cover_another(move: Move) -> None:
    older, newer = move.old.push("shop", "live", "v1"), move.new.push("shop", "live", "v2")
    move.new.push("shop", "live", "v3")
    step = CopiedTags(move.old, tags_of(move.old), {"shop:live": (newer, older)})
    with pytest.raises(GateRefused, match="overwrite-tags"):
        api.run(step, move.new, Mode.APPLY, Approval())


def test_tag_that_is_pushed_during_the_copy_is_kept(move: Move) -> None:
    move.old.push("shop", "live", "v1")
    pushed = []
    move.new.before = lambda request: pushed.append(move.new.push("shop", "live", "v2")) if request == "copy" else None
    with pytest.raises(StepFailed, match="shop:live was pushed to the new registry during the copy"):
        move.operation()._copy_tags()
    assert tags_of(move.new) == {"shop:live": pushed[0]}


# apps


def test_pinned_image_without_a_tag_is_copied_before_its_app_changes(move: Move) -> None:
    pinned = move.old.push("shop", "live", "v1")
    move.old.content["shop"][pinned] = move.old.content["shop"]["live"]
    move.old.push("shop", "live", "v2")
    move.add_app("/shop", f"{OLD}/shop@{pinned}")
    move.operation()._move_apps()
    assert (move.image("/shop"), move.new.find_digest("shop", pinned)) == (f"{NEW}/shop@{pinned}", pinned)


@pytest.mark.parametrize("image", ["gone:1", f"gone@{DIGEST}"])
@pytest.mark.parametrize("lost", ["", "node1"])
def test_app_whose_image_is_missing_keeps_its_address(move: Move, image: str, lost: str) -> None:
    move.new.push("shop", "1", "v1")
    move.add_app("/broken", f"{OLD}/{image}")
    move.add_app("/shop", f"{OLD}/shop:1")
    with pytest.raises(StepFailed, match=r"lacks the image of 1 app, left unchanged: /broken \(gone"):
        move.operation(lost=lost)._move_apps()
    assert (move.image("/broken"), move.image("/shop")) == (f"{OLD}/{image}", f"{NEW}/shop:1")
    assert bool(move.old.requests) != bool(lost)


def test_image_that_is_deleted_during_the_question_refuses(move: Move) -> None:
    move.new.push("shop", "1", "v1")
    move.add_app("/shop", f"{OLD}/shop:1")
    move.answer = lambda request: bool(move.new.content.pop("shop"))
    with pytest.raises(CheckFailed, match="has no shop:1"):
        move.operation()._move_apps()
    assert move.image("/shop") == f"{OLD}/shop:1"


def test_image_that_someone_deployed_meanwhile_is_not_reverted(move: Move) -> None:
    move.new.push("shop", "1", "v1")
    move.add_app("/shop", f"{OLD}/shop:1")
    move.answer = lambda request: move.add_app("/shop", f"{OLD}/shop:2") is None
    with pytest.raises(StepFailed, match="during the move"):
        move.operation()._move_apps()
    assert move.image("/shop") == f"{OLD}/shop:2"


def test_restart_of_a_stateful_app_names_its_data(move: Move) -> None:
    move.new.push("db", "1", "v1")
    move.add_app("/db", f"{OLD}/db:1", volumes=[{"containerPath": "/db", "hostPath": "/srv/db", "mode": "RW"}])
    move.answer = lambda request: False
    with pytest.raises(GateRefused, match=r"(?s)was not approved.*/srv/db"):
        move.operation()._move_apps()


# plans, and a lost registry


def test_plan_foresees_the_gates_of_its_apply(move: Move, foreseen: list[tuple[str, str]]) -> None:
    move.old.push("shop", "1", "v1")
    move.old.push("shop", "live", "v1")
    move.new.push("shop", "live", "v2")
    move.add_app("/shop", f"{OLD}/shop:1")
    for mode in (Mode.PLAN, Mode.APPLY):
        move.operation(mode)._copy_tags()
        move.operation(mode)._move_apps()
    assert [name for name, _ in foreseen] == ["move-registry", "overwrite-tags", "change-app"]
    assert [(request.name, request.plan) for request in move.asked] == foreseen
    assert tags_of(move.new) == tags_of(move.old)


@pytest.mark.parametrize(("returns", "error"), [(False, GateRefused), (True, CheckFailed)])
def test_registry_is_abandoned_only_if_approved_and_still_lost(
    move: Move, monkeypatch: pytest.MonkeyPatch, returns: bool, error: type[Exception]
) -> None:
    monkeypatch.setattr(LostHosts, "do_not_run", lambda _: CheckOutcome(not move.asked, "it answers", final=True))
    move.answer = lambda request: returns
    with pytest.raises(error):
        move.operation(lost="node1")._abandon_images()
    assert ([request.name for request in move.asked], move.steps) == (["abandon-registry"], [])
    with pytest.raises(StepFailed, match="not been copied"):
        move.operation(lost="node1")._require_copy()


@pytest.fixture
def sections(move: Move, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The sections of chapter 7 that have run. The former host is silent."""
    ran: list[str] = []
    for name in ("load_image", "configure_trust", "run_container", "check_api", "check_docker_access"):
        monkeypatch.setattr(RegistryChapter, name, lambda _, name=name: ran.append(name))
    monkeypatch.setattr(MoveRegistry, "changes", lambda _: None)
    monkeypatch.setattr(LostHosts, "do_not_run", lambda _: CheckOutcome(True, "it is silent"))
    return ran


def test_nothing_changes_before_a_lost_registry_is_abandoned(move: Move, sections: list[str]) -> None:
    move.answer = lambda request: False
    with pytest.raises(GateRefused, match="abandon-registry"):
        move.operation(lost="node1").run()
    assert sections == []


def test_docker_restarts_only_once_the_lost_images_are_pushed_again(
    move: Move, sections: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    move.add_app("/shop", f"{OLD}/shop:1")
    operation = move.operation(lost="node1")
    operation.run()
    monkeypatch.setattr(Hosts, "read", lambda hosts, path: {"node2": OLD})
    operation.copy()
    with pytest.raises(StepFailed, match="lacks the image of 1 app"):
        operation.clients()
    assert sections == ["load_image", "run_container", "check_api"]
    move.new.push("shop", "1", "v1")
    operation.clients()
    assert (sections[3:], move.image("/shop")) == (["configure_trust", "check_docker_access"], f"{NEW}/shop:1")
    assert [request.name for request in move.asked] == ["abandon-registry", "change-app"]
