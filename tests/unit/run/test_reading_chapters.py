"""The `show_` sections of a chapter that is not open: no lock, no record, no change, and nothing left open."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from runbook import events
from runbook._util.concurrency import run_concurrently
from runbook.chapters import Overview
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.tunnel import Tunnel
from runbook.run.chapter import Chapter, section
from runbook.run.open_chapter.run import ChapterRun
from runbook.run.open_chapter.sections import ChapterMisused
from runbook.site import Site

SITE = """
name: practice
hosts: [{name: node1, address: 127.0.113.1, roles: [docker]}, {name: node2, address: 127.0.113.2, roles: [docker]}]
"""


class Practice(Chapter):
    number, title = "1", "Practice"
    takes_lock = False
    calls = 0

    @section("1.1", "State")
    def show_state(self, fails: bool = False) -> Any:
        self.calls += 1
        run_concurrently(events.emit_note, ["from one thread", "from another"])
        mode = self.hosts().mode
        if fails:
            raise OSError("no answer")
        return mode, self.may_act, self.calls, cache.is_open

    @section("1.2", "Start")
    def start(self) -> None:
        pytest.fail("it must not run")

    @section("1.3", "Disguised")
    def show_start(self) -> None:
        self.start()


@pytest.fixture(autouse=True)
def site_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    Path("site.yml").write_text(SITE)
    yield
    if ChapterRun.open_chapter is not None:
        ChapterRun.open_chapter.close()


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def test_a_finished_apply_reads_afresh_and_changes_nothing() -> None:
    chapter = Practice.open("site.yml", "apply", active_checks=True)
    chapter.show_state()
    chapter.finish()
    before = files()
    assert chapter.show_state() == chapter.show_state() == (Mode.VERIFY, False, 1, False)
    assert files() == before


def test_reading_begins_no_record() -> None:
    assert len(Overview.read("site.yml").show_topology().frame)
    assert list(files()) == [Path("site.yml")]


def test_another_open_chapter_notices_nothing_even_of_a_failure() -> None:
    other = Practice.open("site.yml", "verify")
    cache.open()
    before = files()
    assert Practice.read("site.yml").show_state() == (Mode.VERIFY, False, 1, False)
    with pytest.raises(OSError, match="no answer"):
        Practice.read("site.yml").show_state(fails=True)
    assert files() == before
    assert ChapterRun.open_chapter is other
    events.emit_note("its own")
    assert "its own" in (other.directory / "journal.jsonl").read_text()
    other.finish()


def test_connections_are_closed_after_a_failure_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Hosts, "close", close := Mock())
    with pytest.raises(OSError, match="no answer"):
        Practice.read("site.yml").show_state(fails=True)
    close.assert_called_once()


def test_only_the_tunnels_of_the_reading_are_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    site = Site.load(Path("site.yml"))
    earlier, own = (routes._table.tunnel(host) for host in site.hosts)
    closed: list[Tunnel] = []
    with monkeypatch.context() as patch:
        patch.setattr(Tunnel, "is_open", property(lambda tunnel: tunnel is earlier))
        patch.setattr(Tunnel, "close", lambda tunnel: closed.append(tunnel))
        Practice.read("site.yml").show_state()
    assert own in closed
    assert earlier not in closed


@pytest.mark.parametrize("name", ["start", "show_start", "finish"])
def test_other_sections_are_refused(name: str) -> None:
    with pytest.raises(ChapterMisused, match=r"only its show_ cells work: open it with Practice\.open"):
        getattr(Practice.read("site.yml"), name)()


def test_a_finished_chapter_refuses_a_change() -> None:
    chapter = Practice.open("site.yml", "apply")
    chapter.finish()
    with pytest.raises(ChapterMisused, match="only the show_ cells still work, because chapter 1 is closed"):
        chapter.start()
