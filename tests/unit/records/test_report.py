"""The report of a record: its content, and that values of a record cannot become markup."""

from html.parser import HTMLParser
from pathlib import Path

import pytest

from runbook._util.interactive import operator
from runbook.engine.modes import Mode
from runbook.engine.typed_events import StepEvent
from runbook.records import closing, listing, record, report, terminal
from runbook.records.history import ChapterHistory
from runbook.records.notebook_outputs import outputs_of
from runbook.records.section_history import SectionHistory
from runbook.records.timeline import timelines
from tests.support.samples.records import HOSTILE, PICTURE, begin, chapter, check, full, section, step, write

VOID = {"meta", "img", "br", "link", "input"}


class Page(HTMLParser):
    """A well-formed page: its tags, and its texts."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.open: list[str] = []
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.texts: list[str] = []
        self.scripts: list[str] = []
        self.feed(report.render(directory, record.history_of(directory)))
        self.close()
        assert self.open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))
        if tag not in VOID:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        if self.open and self.open[-1] == "script":
            self.scripts.append(data)
        elif data.strip() and (not self.open or self.open[-1] != "style"):
            self.texts.append(" ".join(data.split()))

    def all(self, tag: str) -> list[dict[str, str | None]]:
        return [attributes for name, attributes in self.tags if name == tag]


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return full(tmp_path_factory.mktemp("outputs"))


@pytest.fixture(scope="module")
def page(directory: Path) -> Page:
    return Page(directory)


def test_head_has_outcome_operator_and_counts(page: Page, directory: Path) -> None:
    text = " ".join(page.texts)
    for part in ("practice", "✗ failed", directory.name, "apply", operator(), "198.51.100.11"):
        assert part in text
    assert "2 changed, 1 ok, 2 failed, 1 skipped, 2 checks" in page.texts


def test_failures_are_at_the_top(page: Page) -> None:
    assert "No package mesos available" in "".join(page.texts[: page.texts.index("Changes")])
    assert page.texts.index("Changes") < page.texts.index("Notes and outputs") < page.texts.index("Steps and checks")


def test_hosts_with_the_same_change_share_a_diff(page: Page) -> None:
    assert page.texts.count("node1, node2") == 2  # in the table of changes, and among the steps
    classes = [attributes.get("class") for attributes in page.all("span")]
    assert [name for name in classes if name in ("in", "out", "hunk")] == ["hunk", "out", "in"]
    assert "+<b>new</b>" in page.texts


def test_steps_are_a_table_with_a_column_per_host(page: Page) -> None:
    start = page.texts.index("step")
    assert page.texts[start : start + 3] == ["step", "node1", "node2"]
    assert page.texts[start + 3 : start + 6] == ["file /etc/conf", "● changed", "● changed"]
    assert page.texts[start + 6 : start + 9] == [f"command {HOSTILE}", "✓ ok", "– skipped"]


def test_checks_and_gates_have_their_evidence(page: Page) -> None:
    text = " ".join(page.texts)
    assert "✓ holds one leader node1 1 min 0 s evidence host mode node1 leader" in text
    assert "✗ does not hold it runs no answer 1 min 0 s hint: start it" in text
    assert "approved restart by --yes" in text
    assert "It interrupts." in text


def test_checks_that_a_plan_did_not_evaluate_are_counted_apart(tmp_path: Path) -> None:
    page = Page(full(tmp_path, Mode.PLAN))
    assert "– not evaluated one leads no answer" in " ".join(page.texts)
    assert "○ does not hold yet it runs no answer" in " ".join(page.texts)
    assert "3 checks, 1 not evaluated" in " ".join(page.texts)


def test_checks_that_do_not_apply_are_shown_apart_with_their_reason(tmp_path: Path) -> None:
    unchecked = section("1.1", "Write", "not evaluated", check("it writes", False, "not allowed", evaluated=False))
    idle = section("1.2", "Pull", "not evaluated", check("it pulls", False, "no image", evaluated=False, applies=False))
    directory = begin(tmp_path)
    write(directory, *chapter("1", "Practice", Mode.APPLY, "skipped", *unchecked, *idle))
    closing.close(directory)
    page = Page(directory)
    assert "2 checks, 2 not evaluated" in page.texts
    in_terminal = " ".join(map(str, terminal.lines(record.history_of(directory))))
    for text in (" ".join(page.texts), in_terminal):
        assert "not evaluated: section 1.1: not allowed" in text
        assert "does not apply: section 1.2: no image" in text
        assert "1.2 Pull – does not apply" in text
        assert "– does not apply it pulls" in text


def test_kept_drift_is_counted_apart_from_what_apply_removes(tmp_path: Path) -> None:
    directory = begin(tmp_path, Mode.VERIFY)
    steps = (step("node1", name, status) for name, status in (("a", "kept"), ("b", "would change")))
    flags = section("1.1", "Flags", "drift", *steps)
    write(directory, *chapter("1", "Practice", Mode.VERIFY, "drift", *flags))
    closing.close(directory)
    page = Page(directory)
    assert "1 drift, 1 kept" in page.texts
    assert "≠ kept" in page.texts
    assert [row.drift for row in listing.rows(tmp_path, {})] == [2]


def test_versions_are_a_table(page: Page) -> None:
    start = page.texts.index("Versions")
    assert page.texts[start : start + 7] == ["Versions", "host", "kernel", "zookeeper", "node1", "3.10", "3.4.6"]


def test_outputs_of_cells_are_shown_in_the_order_of_the_notebook(page: Page) -> None:
    assert "01_zookeeper.ipynb" in [attributes["href"] for attributes in page.all("a")]
    assert page.texts.index("chapter.opening()") < page.texts.index("chapter.write_connection_string()")
    assert "only text" in page.texts
    second, first = (str(image["src"]) for image in page.all("img"))
    assert first.startswith("data:image/svg+xml;base64,")
    assert second.startswith("data:image/png;base64,")
    assert PICTURE not in page.texts
    (frame,) = page.all("iframe")
    assert "live state" in str(frame["srcdoc"])
    assert "drawn from the journal instead" not in str(page.tags)


@pytest.mark.parametrize("name", ["collect.ipynb", "operations/collect.ipynb"])
def test_outputs_of_an_operation_are_found(directory: Path, tmp_path: Path, name: str) -> None:
    (tmp_path / "operations").mkdir()
    (tmp_path / name).write_bytes((directory / "01_zookeeper.ipynb").read_bytes())
    outputs = outputs_of(tmp_path, ChapterHistory("collect", "Diagnostics"))
    assert outputs.notebook == name
    assert outputs.blocks


def test_values_of_a_record_are_no_markup(page: Page) -> None:
    assert len(page.all("script")) == 1
    assert "taken over" not in page.scripts[0]
    assert [attributes["sandbox"] for attributes in page.all("iframe")] == ["allow-same-origin"]
    assert page.all("b") == [{}] * len(page.all("b"))
    (policy,) = (meta["content"] for meta in page.all("meta") if meta.get("http-equiv") == "Content-Security-Policy")
    assert str(policy).startswith("default-src 'none'; ")


def test_page_loads_nothing(page: Page) -> None:
    assert page.all("link") == []
    for tag, attributes in page.tags:
        for name in ("src", "srcset", "data", "poster", "background", "action"):
            assert str(attributes.get(name) or "data:").startswith("data:"), (tag, attributes)


@pytest.mark.parametrize(
    ("mode", "heading", "outcome"), [(Mode.PLAN, "Planned changes", "would change"), (Mode.VERIFY, "Drift", "drift")]
)
def test_differences_are_in_the_table_of_changes(tmp_path: Path, mode: Mode, heading: str, outcome: str) -> None:
    texts = Page(full(tmp_path, mode)).texts
    start = texts.index("file /etc/conf", texts.index(heading))
    assert texts[start + 1 : start + 5] == ["content differs", "<b>old</b>", "<b>new</b>", "node1, node2"]
    assert texts[start + 5].endswith(outcome)


def test_record_without_chapters_has_a_page(tmp_path: Path) -> None:
    assert "No chapter was started" in Page(begin(tmp_path)).texts


def test_steps_can_be_filtered_by_host_and_status(page: Page) -> None:
    """The numbers are positions: node1 is 0, node2 is 1."""
    rows = {tuple(row.get(f"data-{kind}") for kind in ("all", "changed", "failed")) for row in page.all("tr")}
    assert rows >= {("1 0", "1 0", None), ("0 1", None, None), ("0 1", None, "0 1")}
    first, second = ((part.get("data-changed"), part.get("data-failed")) for part in page.all("article"))
    assert first == ("1 0", None)
    assert second == (None, "0 1 all")
    assert [option["value"] for option in page.all("option")] == ["", "0", "1"]


def test_gates_are_listed_with_who_when_and_why(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    gate = {
        "event": "gate",
        "name": "kill-task",
        "question": "kill it",
        "answer": "approved",
        "by": "ann",
        "reason": "a drill",
    }
    write(
        directory,
        *chapter("4", "Marathon", Mode.APPLY, "ok", *section("4.3", "Crash", "ok", {**gate, "how": "button"})),
    )
    texts = Page(directory).texts
    start = texts.index("kill-task")
    assert texts[start - 1 : start + 2] == ["approved", "kill-task", "by ann (button): a drill"]
    assert texts[start + 2].startswith("section 4.3 · 20")


def test_many_hosts_are_counted_instead_of_having_columns(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    steps = [step(f"host{number:02}", "file /etc/conf", "changed" if number < 3 else "ok") for number in range(50)]
    write(directory, *chapter("1", "ZooKeeper", Mode.APPLY, "changed", *section("1.1", "Start", "changed", *steps)))
    texts = Page(directory).texts
    start = texts.index("50 hosts")
    assert texts[start + 1 : start + 5] == ["file /etc/conf", "● 3 changed", "host00, host01, host02", "✓ 47 ok"]


def test_timeline_has_a_bar_for_steps_with_the_same_status(tmp_path: Path) -> None:
    events = [
        {**step("node1", "a", "ok"), "time": "2026-11-01T00:00:10Z", "seconds": 10.0},
        {**step("node1", "b", "ok"), "time": "2026-11-01T00:00:12Z", "seconds": 12.0},
        {**step("node1", "c", "changed"), "time": "2026-11-01T00:00:20Z", "seconds": 20.0},
        {**step("node1", "d", "changed"), "time": "2026-11-01T00:00:40Z", "seconds": 5.0},  # another call
    ]
    history = record.history_of(begin(tmp_path))
    history.chapters = [
        ChapterHistory(
            "1", "A", sections=[SectionHistory("1.1", "B", Mode.APPLY, steps=list(map(StepEvent.of, events)))]
        )
    ]
    (timeline,) = timelines(history).values()
    assert (timeline.ended - timeline.began, timeline.chapters) == (40.0, {"1": timeline.began})
    bars = [(timeline.percent(bar.began - timeline.began), bar.steps, bar.status) for bar in timeline.lanes["node1"]]
    assert bars == [(0.0, 2, "ok"), (30.0, 1, "changed"), (87.5, 1, "changed")]


def test_timeline_draws_a_failure_above_the_chapters_that_ran_beside_it(tmp_path: Path) -> None:
    history = record.history_of(begin(tmp_path))
    history.chapters = []
    for number, status in zip("123", ("failed", "would change", "ok"), strict=True):
        steps = [{**step("node1", "a", status), "time": "2026-11-01T00:00:10Z", "seconds": 10.0}]
        sections = [SectionHistory(f"{number}.1", "B", Mode.VERIFY, steps=list(map(StepEvent.of, steps)))]
        history.chapters.append(ChapterHistory(number, "A", sections=sections))
    (timeline,) = timelines(history).values()
    assert [bar.status for bar in timeline.lanes["node1"]] == ["ok", "would change", "failed"]
