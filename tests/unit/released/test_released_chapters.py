"""What users' subclasses of `Chapter` and `Operation` rely on."""

from __future__ import annotations

from abc import ABC, abstractmethod
from pathlib import Path

import pytest

from runbook import Chapter, Operation, Site, chapters, section
from runbook.errors import CheckFailed
from runbook.remote.checks import CheckOutcome

TEXT = "name: own\nhosts: [{name: a, address: 127.0.0.1, roles: [docker]}]"


@pytest.mark.parametrize("name", chapters.MODULES)
def test_a_shipped_class_is_an_operation_by_its_base_class(name: str) -> None:
    kind = getattr(chapters, name)
    assert "is_operation" not in vars(kind)
    assert kind.is_operation != kind.number.isdecimal()


@pytest.mark.parametrize("base", [Chapter, Operation])
@pytest.mark.parametrize(("number", "is_operation"), [("20", False), ("relaunch", True), ("20.1", True)])
def test_the_number_of_an_own_class_still_decides(base: type, number: str, is_operation: bool, tmp_path: Path) -> None:
    declared = type("Own", (base,), {"number": number})
    assigned = type("Own", (base,), {})
    assigned.number = number
    for kind in (declared, assigned):
        assert kind(Site.parse(TEXT, tmp_path / "site.yml")).hosts().refuses_read_only is is_operation


@pytest.mark.parametrize("bases", [(Chapter,), (ABC, Chapter), (Chapter, ABC)])
def test_an_abstract_chapter_cannot_be_created(bases: tuple[type, ...]) -> None:
    kind = type("Own", bases, {"steps": abstractmethod(lambda self: ())})
    with pytest.raises(TypeError, match="abstract"):
        kind()


def test_the_names_with_an_underscore_and_current_work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Own(Operation):
        number, title = "own", "Own"
        takes_lock = False

        @section("1", "Wait")
        def wait(self) -> None:
            self._check("it holds", lambda: CheckOutcome(False, "it does not"), deadline=0)

        def _diagnose(self, section: str, error: Exception) -> None:
            self._store("failed", lambda: section)
            super()._diagnose(section, error)

    monkeypatch.chdir(tmp_path)
    Path("outputs").mkdir()
    Path("site.yml").write_text(TEXT)
    own = Own.open("site.yml", "apply")
    assert Chapter.current is Own.current is own.current is own
    with pytest.raises(CheckFailed):
        own.wait()
    assert own._stored("failed") == "1"
    assert own._await == own.wait_until
    own.close()
    assert Chapter.current is None


def test_current_can_be_patched() -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Chapter, "current", None)
    assert Chapter.current is None
