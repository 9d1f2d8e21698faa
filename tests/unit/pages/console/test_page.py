"""The page of the registry console, with a registry of up to ten thousand repositories."""

import json
import threading
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import ipywidgets
import pytest

from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.errors import DeleteDisabled, EndpointUnreachable, GateRefused
from runbook.pages.console import page as page_module
from runbook.pages.console.page import ConsolePage
from runbook.pages.console.search import SearchQuery, SearchResult, newest_first
from runbook.pages.gate import PageApproval
from runbook.pages.session import ActionRun, ActionSession
from runbook.pages.workers import CancelToken, Worker
from runbook.services.registry.garbage import CollectGarbage
from runbook.steps import api
from tests.support.doubles.registry import FakeRegistry, digest
from tests.support.running.page_widgets import until, widgets
from tests.support.samples.registry_site import site

SITE = site()
Open = Callable[..., ConsolePage]


@pytest.fixture
def registry() -> FakeRegistry:
    return FakeRegistry()


@pytest.fixture
def open_page(registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch) -> Iterator[Open]:
    """Opens a page whose actions run without a chapter, and waits until the catalog is read."""
    monkeypatch.setattr(page_module, "DEBOUNCE", 0.02)
    pages: list[ConsolePage] = []

    def open_(mode: Mode = Mode.APPLY, wait: bool = True) -> ConsolePage:
        def perform(run: ActionRun) -> StepResult:
            try:
                results = api.run(run.step, registry, mode, PageApproval(gate=session.gate))
            except GateRefused as refused:
                assert isinstance(refused.result, ApplyResult)  # noqa: PT017
                results = refused.result
            return results.results[0]

        session = ActionSession(perform)
        pages.append(ConsolePage(session, registry, SITE, mode, Path("outputs/record"), session.close))
        assert not wait or pages[-1].wait_idle()
        return pages[-1]

    yield open_
    for page in pages:
        page.stop()


def search(page: ConsolePage, text: str) -> tuple[str, ...]:
    """Enter a text and return the visible results."""
    page._search.value = text
    assert page.wait_idle()
    return tuple(page._results.select.options)


def select(page: ConsolePage, repository: str, tag: str | None = None) -> None:
    page._results.select.index = search(page, repository).index(repository)
    assert page.wait_idle()
    if tag is not None:
        page._tags.select.index = list(page._tags.visible).index(tag)


def press(button: ipywidgets.Button) -> None:
    assert not button.disabled
    button.click()


def finish(page: ConsolePage) -> ActionRun:
    """Wait for the end of an action and return it."""
    page._session.wait(10)
    assert page.wait_idle()
    return page._session.runs[-1]


def wait_for_question(page: ConsolePage) -> None:
    def is_shown() -> bool:
        with page._lock:  # another thread updates the widgets one by one
            return page._panel.question is not None

    until(is_shown)


def answer(page: ConsolePage, button: str = "approve") -> ActionRun:
    wait_for_question(page)
    press(getattr(page._panel, button))
    return finish(page)


# searching


@pytest.mark.parametrize(
    ("text", "query"),
    [
        ("", SearchQuery()),
        ("  Web  Shop ", SearchQuery(("web", "shop"))),
        ("shop:1.2", SearchQuery(("shop",), tag="1.2")),
        ("shop:", SearchQuery(("shop",), tag="")),
        (":RC", SearchQuery((), tag="rc")),
        ("shop@sha256:AB", SearchQuery(("shop",), digest="sha256:ab")),
        ("127.0.0.1:8600/web/shop:1.2", SearchQuery(("web/shop",), tag="1.2")),
    ],
)
def test_a_search_is_written_like_references_in_docker(text: str, query: SearchQuery) -> None:
    assert SearchQuery.parse(text, "127.0.0.1:8600") == query


def test_results_are_written_like_references_in_docker() -> None:
    results = [SearchResult("a"), SearchResult("a", "1"), SearchResult("a", "sha256:b")]
    assert list(map(str, results)) == ["a", "a:1", "a@sha256:b"]


def test_newer_tags_come_first_after_latest() -> None:
    tags = ["1.9", "1.10", "latest", "1.10-rc1", "beta", "2"]
    assert newest_first(tags) == ("latest", "2", "1.10-rc1", "1.10", "1.9", "beta")


@pytest.fixture
def many(registry: FakeRegistry) -> FakeRegistry:
    """Ten thousand repositories, of which every hundredth belongs to the shop."""
    for number in range(10_000):
        team = "shop" if number % 100 == 0 else "team"
        registry.push(f"{team}{number % 7}/service-{number:05}", f"1.{number % 3}", "base")
    return registry


def test_a_search_among_ten_thousand_repositories_needs_no_request(many: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    assert search(page, "")[0] == "shop0/service-00000"
    for text in ("s", "shop3", "service-09999", "nowhere"):
        search(page, text)
    assert len(search(page, "shop")) == 20
    assert "100 repositories match." in page._state.value
    assert "1–20 of 100" in page._results.position.value
    assert many.requests == {"catalog": 3}  # pages for 1,000, 10,000 and 100,000 names


def test_only_visible_rows_are_sent_to_the_browser(many: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    largest = max(len(json.dumps(widget.get_state(), default=str)) for widget in widgets(page.widget))
    assert largest < 20_000  # the style sheet; a list of all names would have 250,000
    press(page._results.next)
    assert "21–40 of 10,000" in page._results.position.value
    assert page._results.select.options[0] == sorted(many.content)[20]


def test_the_best_match_comes_first(open_page: Open, registry: FakeRegistry) -> None:
    for name in ("a/webshop", "shop", "web/shop", "shopping"):
        registry.push(name, "1", "base")
    assert search(open_page(), "shop") == ("shop", "shopping", "web/shop", "a/webshop")


def test_quick_key_presses_are_one_search(
    registry: FakeRegistry, open_page: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = open_page()
    queries: list[SearchQuery] = []
    monkeypatch.setattr(page, "_show_results", lambda query, *rest: queries.append(query))
    for end in range(1, 6):
        page._search.value = "shop3"[:end]
    assert page.wait_idle()
    assert queries == [SearchQuery(("shop3",))]


def test_a_search_for_a_tag_reads_matching_repositories_once(many: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    assert search(page, "shop:1.2")[0] == "shop0/service-01400:1.2"
    assert many.requests == {"catalog": 3, "tags": 100}
    assert "33 tags found." in page._state.value
    search(page, "shop:1.1")
    assert many.requests["tags"] == 100
    search(page, "service-00001:")
    assert many.requests["tags"] == 101


def test_a_replaced_search_sends_no_more_requests(many: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    first, replaced = threading.Event(), threading.Event()

    def before(request: str) -> None:
        if request == "tags":
            first.set()
            assert replaced.wait(10)

    many.before = before
    page._search.value = ":1.2"
    assert first.wait(10)
    page._search.value = "shop"
    replaced.set()
    assert page.wait_idle()
    assert many.requests["tags"] < 100  # of the 10,000 that match ":1.2"


def test_names_are_shown_while_the_catalog_is_read(many: FakeRegistry, open_page: Open) -> None:
    second, resume = threading.Event(), threading.Event()

    def before(request: str) -> None:
        if many.requests["catalog"] == 2:
            second.set()
            assert resume.wait(10)

    many.before = before
    page = open_page(wait=False)
    assert second.wait(10)
    until(lambda: "1,000 repositories so far" in page._state.value)
    assert page._results.select.options[0] == "shop0/service-00000"
    resume.set()
    assert page.wait_idle()
    assert "10,000 repositories, read at" in page._state.value


def test_a_partly_read_catalog_can_be_searched_and_read_again(many: FakeRegistry, open_page: Open) -> None:
    def before(request: str) -> None:
        if many.requests["catalog"] == 2:
            raise EndpointUnreachable("registry: connection refused", "start it")

    many.before = before
    page = open_page()
    assert "connection refused" in page._error.value
    assert "1,000 repositories known" in page._state.value
    assert len(search(page, "shop")) == 20
    many.before = lambda request: None
    press(page._reload)
    assert page.wait_idle()
    assert page._error.value == ""
    assert "10,000 repositories, read at" in page._state.value


# a repository


@pytest.fixture
def shop(registry: FakeRegistry) -> FakeRegistry:
    registry.push("web/shop", "1.0", "base", "one")
    registry.push("web/shop", "1.1", "base", "two")
    registry.push("web/shop", "stable", "base", "two")
    registry.push("web/till", "1.0", "base", "till")
    return registry


def test_a_repository_shows_its_tags_and_equal_images(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop")
    rows = [row.replace("\N{NO-BREAK SPACE}", " ").split() for row in page._tags.select.options]
    assert [row[0] for row in rows] == ["1.1", "1.0", "stable"]
    own_digest = shop.content["web/shop"]["1.1"].digest.removeprefix("sha256:")
    assert rows[0][1:] == [own_digest[:12], "8.0", "kB", "2", "2016-05-31", "14:12", "stable"]
    assert "3 tags" in page._repository_heading.value


def test_a_tag_that_a_search_finds_is_read_in_the_open_repository(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop")
    shop.push("web/shop", "2.0", "base", "three")
    select(page, "web/shop:2.0")
    assert shop.content["web/shop"]["2.0"].digest in page._image.value


def test_tags_that_cannot_be_read_are_not_counted(shop: FakeRegistry, open_page: Open) -> None:
    def down(request: str) -> None:
        raise EndpointUnreachable("registry: connection refused", "start it")

    page = open_page()
    select(page, "web/shop", "1.0")
    shop.before = down
    press(page._reload)
    assert page.wait_idle()
    assert "could not read the tags" in page._repository_heading.value
    assert (page._tags.select.options, page._image.value) == ((), "")


def test_layers_show_which_tags_share_them(shop: FakeRegistry, open_page: Open) -> None:
    shop.commands = ("ADD rootfs.tar /", "RUN make")
    page = open_page()
    select(page, "web/shop", "1.0")
    assert page._content is not None
    base, own = page._content.layers("1.0")
    assert (base.digest, base.size, base.command, base.tags) == (
        digest("base"),
        4000,
        "ADD rootfs.tar /",
        ("1.1", "stable"),
    )
    assert own.tags == ()
    assert "ADD rootfs.tar /" in page._image.value
    assert "1.1, stable" in page._image.value


def test_images_are_read_for_visible_rows_and_compared_up_to_a_limit(registry: FakeRegistry, open_page: Open) -> None:
    for number in range(500):
        registry.push("big", f"{number}", "base", f"{number}")
    page = open_page()
    select(page, "big")
    assert registry.requests == {"catalog": 1, "tags": 1, "manifest": 200, "config": 10}
    assert "200 of them compared" in page._repository_heading.value
    press(page._tags.next)
    assert page.wait_idle()
    assert registry.requests["config"] == 20


def test_a_tag_in_the_search_is_selected_in_its_repository(registry: FakeRegistry, open_page: Open) -> None:
    for number in range(50):
        registry.push("big", f"1.{number}", "base", f"{number}")
    page = open_page()
    search(page, "big:1.7")
    page._results.select.index = 0
    assert page.wait_idle()
    assert page._tags.visible[page._tags.select.index] == page._tag == "1.7"
    assert registry.content["big"]["1.7"].digest in page._image.value


def test_a_digest_in_the_search_is_shown_with_its_tags(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    own_digest = shop.content["web/shop"]["1.1"].digest
    select(page, f"web/shop@{own_digest}")
    assert page._tag == own_digest
    assert "1.1, stable" in page._image.value


@pytest.mark.parametrize("form", ["{}", "sha256:{}", "shop@{}", "shop@sha256:{}"])
def test_a_short_digest_finds_its_tags(shop: FakeRegistry, open_page: Open, form: str) -> None:
    digits = shop.content["web/shop"]["1.1"].digest.removeprefix("sha256:")[:12]
    assert sorted(search(open_page(), form.format(digits))) == ["web/shop:1.1", "web/shop:stable"]


def test_a_repository_whose_name_looks_like_a_digest_is_found(shop: FakeRegistry, open_page: Open) -> None:
    shop.push("facade", "1.0", "base")
    assert search(open_page(), "facade") == ("facade",)


def test_a_repository_that_was_collected_leaves_the_list(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop")
    del shop.content["web/shop"]
    page._on_finish(ActionRun(1, datetime.now(UTC), CollectGarbage(False), StepResult("", "", Status.CHANGED)))
    assert page.wait_idle()
    assert "web/shop" not in page._results.select.options


def test_an_index_is_shown_with_its_platforms(shop: FakeRegistry, open_page: Open) -> None:
    shop.push_index("web/shop", "multi", "1.0", "1.1")
    page = open_page()
    select(page, "web/shop", "multi")
    assert "index" in page._tags.select.options[page._tags.select.index]
    assert "linux/arm0" in page._image.value
    assert shop.content["web/shop"]["1.1"].digest in page._image.value


def test_an_unreadable_image_hides_no_other(
    shop: FakeRegistry, open_page: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = open_page()
    manifest = shop.manifest

    def damaged(repository: str, reference: str) -> Any:
        if reference == "1.0":
            raise EndpointUnreachable("the disk is gone", "mount it")
        return manifest(repository, reference)

    monkeypatch.setattr(shop, "manifest", damaged)
    select(page, "web/shop", "1.0")
    assert "the disk is gone" in page._image.value
    assert "unreadable" in page._tags.select.options[1]
    assert "8.0" in page._tags.select.options[0]


def test_content_of_the_registry_never_becomes_html(registry: FakeRegistry, open_page: Open) -> None:
    evil = "<img src=x onerror=alert(1)>"
    registry.content[f"web/{evil}"] = {}
    registry.push(f"web/{evil}", f"1-{evil}", "base")
    registry.commands = (f"RUN {evil}",)
    page = open_page(Mode.PLAN)
    page._results.select.index = 0
    assert page.wait_idle()
    page._tags.select.index = 0
    html = "".join(widget.value for widget in widgets(page.widget) if isinstance(widget, ipywidgets.HTML))
    assert "&lt;img src=x" in html
    assert "<img" not in html


# actions


def test_a_deletion_shows_its_effects_and_waits_for_approval(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop", "1.1")
    press(page._delete)
    wait_for_question(page)
    assert page._panel.approve.layout.display != "none"
    assert "delete web/shop:1.1: also deletes stable (same image)" in page._panel.message.value
    assert "web/shop:stable" in page._panel.message.value
    assert page._delete.disabled
    assert shop.requests["delete"] == 0
    assert answer(page).status == "changed"
    assert [row.split("\N{NO-BREAK SPACE}")[0] for row in page._tags.select.options] == ["1.0"]
    assert "delete web/shop:1.1" in page._panel.actions.value


def test_a_search_is_repeated_after_a_deletion(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    assert search(page, "web/shop:1") == ("web/shop:1.1", "web/shop:1.0")
    page._results.select.index = 1
    assert page.wait_idle()
    press(page._delete)
    answer(page)
    assert page._results.select.options == ("web/shop:1.1",)


def test_a_refused_action_changes_nothing(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop", "1.1")
    press(page._delete)
    assert answer(page, "refuse").status == "refused"
    assert shop.requests["delete"] == 0
    assert not page._delete.disabled


def test_a_gate_without_an_answer_is_refused(
    shop: FakeRegistry, open_page: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = open_page()
    monkeypatch.setattr("runbook.pages.gate.BUTTON_DEADLINE", 0.01)
    select(page, "web/shop", "1.1")
    press(page._delete)
    assert finish(page).status == "refused"


def test_a_plan_shows_the_effects_without_a_question(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page(Mode.PLAN)
    select(page, "web/shop", "1.1")
    press(page._delete)
    assert finish(page).status == "would change"
    assert "+web/shop:stable: deleted" in page._panel.message.value
    assert shop.requests["delete"] == 0


def test_an_error_is_shown_with_its_hint(shop: FakeRegistry, open_page: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    def disabled(repository: str, digest: str) -> None:
        raise DeleteDisabled("registry: deletion is disabled", "set registry.delete_enabled")

    monkeypatch.setattr(shop, "delete", disabled)
    page = open_page()
    select(page, "web/shop", "1.0")
    press(page._delete)
    assert answer(page).status == "failed"
    assert "set registry.delete_enabled" in page._panel.message.value


def test_a_promoted_image_is_found_by_the_next_search(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop", "1.1")
    press(page._retag)
    assert page._form.layout.display != "none"
    page._target_repository.value, page._target_tag.value = "prod/shop", "2016-06"
    page._on_retag()
    assert answer(page).step.label == "tag web/shop:1.1 as prod/shop:2016-06"
    assert search(page, "prod") == ("prod/shop",)


@pytest.mark.parametrize(
    ("repository", "tag", "message"), [("Web/Shop", "1", "not a valid repository name"), ("web", "a b", "tag")]
)
def test_an_invalid_name_is_reported_in_the_form(
    shop: FakeRegistry, open_page: Open, repository: str, tag: str, message: str
) -> None:
    page = open_page()
    select(page, "web/shop", "1.1")
    press(page._retag)
    page._target_repository.value, page._target_tag.value = repository, tag
    page._on_retag()
    assert message in page._form_error.value
    assert page._session.runs == ()


def test_one_action_runs_at_a_time(shop: FakeRegistry, open_page: Open) -> None:
    page = open_page()
    select(page, "web/shop", "1.0")
    press(page._delete)
    wait_for_question(page)
    assert not page._session.start(page._session.runs[0].step)
    assert len(page._session.runs) == 1
    page._session.close()


# workers


def test_a_worker_runs_the_last_job() -> None:
    started, results = threading.Event(), list[str]()
    worker = Worker("test", lambda error: results.append(str(error)))

    def long(token: CancelToken) -> None:
        started.set()
        token.sleep(30)
        results.append("long")

    worker.submit(long)
    assert started.wait(10)
    worker.submit(lambda token: results.append("replaced"))
    worker.submit(lambda token: results.append("last"))
    assert worker.wait_idle(10)
    assert results[-1:] == ["last"]
    assert "long" not in results
    worker.close()


def test_a_worker_reports_an_error_and_continues() -> None:
    errors: list[Exception] = []
    results: list[int] = []
    worker = Worker("test", errors.append)
    worker.submit(lambda token: results.append(1 // 0))
    assert worker.wait_idle(10)
    worker.submit(lambda token: results.append(1))
    assert worker.wait_idle(10)
    assert str(errors[0]).startswith("ZeroDivisionError: ")
    assert results == [1]
    worker.close()
