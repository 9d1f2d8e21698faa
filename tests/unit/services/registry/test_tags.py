"""Steps for tags: what is deleted together, what breaks, and what is verified."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from runbook import events
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import GateRefused, ManifestUnknown, StepFailed
from runbook.services.registry.tags import DeleteImage, TagImage
from runbook.steps import api
from tests.support.doubles.registry import FakeRegistry

SHOP = "web/shop"


@pytest.fixture
def registry() -> FakeRegistry:
    registry = FakeRegistry()
    registry.push(SHOP, "1.0", "base", "one")
    registry.push(SHOP, "1.1", "base", "two")
    registry.push(SHOP, "stable", "base", "two")
    return registry


@pytest.fixture
def recorded() -> Iterator[list[events.Event]]:
    recorded: list[events.Event] = []
    unsubscribe = events.subscribe(recorded.append)
    yield recorded
    unsubscribe()


def run(step: api.ApiStep[Any, Any], registry: FakeRegistry, mode: Mode = Mode.APPLY, yes: bool = True) -> StepResult:
    (result,) = api.run(step, registry, mode, Approval(yes=yes))
    return result


def test_deleting_an_image_deletes_all_its_tags(registry: FakeRegistry, recorded: list[events.Event]) -> None:
    digest = registry.digest(SHOP, "1.1")
    result = run(DeleteImage(SHOP, "1.1"), registry)
    assert (result.host, result.step, result.status) == ("registry", "delete web/shop:1.1", Status.CHANGED)
    assert result.summary == "also deletes stable (same image)"
    assert result.diff == "".join(f"-{SHOP}:{tag}: {digest}\n+{SHOP}:{tag}: deleted\n" for tag in ("1.1", "stable"))
    assert registry.tags(SHOP) == ["1.0"]
    (gate,) = (event for event in recorded if event["event"] == "gate")
    assert gate["name"] == "delete-tag"
    assert "also deletes stable" in str(gate["question"])


def test_a_deletion_names_the_indexes_that_it_breaks(registry: FakeRegistry) -> None:
    registry.push_index(SHOP, "multi", "1.0", "1.1")
    result = run(DeleteImage(SHOP, "1.0"), registry, Mode.PLAN)
    assert result.summary == "breaks multi (lists the image for a platform)"
    assert f"+{SHOP}:multi: lacks a platform\n" in result.diff
    assert registry.requests["delete"] == 0


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_only_apply_deletes(registry: FakeRegistry, mode: Mode) -> None:
    assert run(DeleteImage(SHOP, "1.0"), registry, mode).status is Status.WOULD_CHANGE
    assert registry.requests["delete"] == 0


def test_a_refused_gate_deletes_nothing(registry: FakeRegistry) -> None:
    with pytest.raises(GateRefused, match="stable"):
        run(DeleteImage(SHOP, "1.1"), registry, yes=False)
    assert registry.requests["delete"] == 0


@pytest.mark.parametrize("mode", list(Mode))
def test_a_missing_tag_is_as_desired(registry: FakeRegistry, mode: Mode) -> None:
    assert run(DeleteImage(SHOP, "none"), registry, mode).status is Status.OK


def test_an_image_without_a_tag_is_deleted_by_its_digest(registry: FakeRegistry) -> None:
    manifest = registry.content[SHOP].pop("1.0")
    registry.content[SHOP][manifest.digest] = manifest
    result = run(DeleteImage(SHOP, manifest.digest), registry)
    name = f"{SHOP}@{manifest.digest}"
    assert result.diff == f"-{name}: {manifest.digest}\n+{name}: deleted\n"
    assert registry.find_digest(SHOP, manifest.digest) is None


@pytest.mark.parametrize(
    "change",
    [
        lambda registry: registry.push(SHOP, "canary", "base", "two"),
        lambda registry: registry.push(SHOP, "1.1", "base", "three"),
        lambda registry: registry.push_index(SHOP, "multi", "1.1"),
    ],
    ids=["another tag of the image", "moved tag", "new index"],
)
def test_a_change_during_the_approval_needs_another_one(
    registry: FakeRegistry, change: Callable[[FakeRegistry], object]
) -> None:
    plans: list[str] = []

    def approve_the_first(request: GateRequest, require_reason: bool) -> GateAnswer:
        plans.append(request.plan)
        change(registry)
        return GateAnswer(len(plans) == 1, "terminal")

    with pytest.raises(GateRefused):
        api.run(DeleteImage(SHOP, "1.1"), registry, Mode.APPLY, Approval(terminal=approve_the_first))
    assert (len(set(plans)), registry.requests["delete"]) == (2, 0)


def test_a_deletion_without_effect_is_a_failure(registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "delete", lambda repository, digest: None)
    with pytest.raises(StepFailed, match=r"accepted the deletion but still has 1\.0"):
        run(DeleteImage(SHOP, "1.0"), registry)


def test_a_repository_may_disappear_with_its_last_tag(registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch) -> None:
    """A storage without empty directories does not know the repository afterwards (2.8.2)."""
    registry.push("web/till", "1.0", "base")
    monkeypatch.setattr(registry, "delete", lambda repository, digest: registry.content.pop(repository))
    assert run(DeleteImage("web/till", "1.0"), registry).status is Status.CHANGED


def test_an_image_is_promoted_to_another_repository(registry: FakeRegistry) -> None:
    result = run(TagImage(SHOP, "1.1", "prod/shop", "2016-06"), registry)
    assert (result.step, result.summary) == ("tag web/shop:1.1 as prod/shop:2016-06", "creates the tag")
    assert registry.digest("prod/shop", "2016-06") == registry.digest(SHOP, "1.1")


def test_a_tag_that_moves_shows_the_earlier_image(registry: FakeRegistry) -> None:
    old, new = registry.digest(SHOP, "stable"), registry.digest(SHOP, "1.0")
    result = run(TagImage(SHOP, "1.0", SHOP, "stable"), registry)
    assert result.summary == f"moves the tag from {old}"
    assert result.diff == f"-{SHOP}:stable: {old}\n+{SHOP}:stable: {new}\n"
    assert registry.digest(SHOP, "stable") == new


def test_an_existing_tag_of_the_image_is_kept(registry: FakeRegistry) -> None:
    assert run(TagImage(SHOP, "1.1", SHOP, "stable"), registry, yes=False).status is Status.OK
    assert registry.requests["retag"] == 0


def test_a_missing_image_cannot_be_tagged(registry: FakeRegistry) -> None:
    with pytest.raises(ManifestUnknown):
        run(TagImage(SHOP, "none", SHOP, "1"), registry)
