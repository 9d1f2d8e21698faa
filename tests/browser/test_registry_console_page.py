"""The registry console in a real browser, served by Voilà and in JupyterLab, with a real registry."""

import json
import os
import re
import signal
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
from playwright.sync_api import Browser, Locator, Page, expect

from runbook.pages import server
from runbook.records import journal, record
from runbook.records.verification import verify
from tests.support.browser.contrast import CONTRASTS
from tests.support.browser.jupyterlab import JupyterLab, run_all
from tests.support.doubles.http_server import Loopback
from tests.support.doubles.marathon import FakeMarathon
from tests.support.hosts import loopback as fleet
from tests.support.programs.registry import DOCKER_MANIFEST, Pusher, Running, layer, program, running
from tests.support.running.console_server import Console, serving, serving_page, site
from tests.support.running.page_widgets import until

pytestmark = pytest.mark.browser

BASE = layer("base", 4000)
SYSTEMCTL = """\
while [ -e slow ]; do touch waiting; sleep 0.1; done
printf '%s\\n' LoadState=not-found ActiveState=inactive"""
ASK_OFTEN = """{
  const every = window.setInterval;
  window.setInterval = (call, delay, ...rest) => every(call, call.name === "ask" ? 1000 : delay, ...rest);
}"""
"""Shortens the interval of runbook/pages/connection.js, after four of which a page warns of a lost kernel."""
EVIL = "<img src=x onerror=\"document.title='injected'\">"


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """A registry with deletion enabled and thirty repositories."""
    binary = program(tmp_path_factory.mktemp("docker-registry"))
    directory = tmp_path_factory.mktemp("registry")
    with running(binary, directory, storage={"delete": {"enabled": True}}) as registry:
        pusher = Pusher(registry.url)
        for number in range(30):
            pusher.image(f"team/service-{number:02}", "1.0", (BASE,))
        yield registry


@pytest.fixture
def shop(registry: Running) -> Pusher:
    """A repository with three tags of two images."""
    pusher = Pusher(registry.url)
    for tag, content in (("1.0", "one"), ("1.1", "two"), ("stable", "two")):
        pusher.image("web/shop", tag, (BASE, layer(content)))
    return pusher


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[fleet.Fleet]:
    """The host that a deletion asks for its containers. It has no Docker, and answers late while it has a file."""
    with fleet.running(tmp_path_factory.mktemp("host"), 1) as hosts:
        hosts["node1"].program("systemctl", SYSTEMCTL)
        yield hosts


@pytest.fixture(scope="module")
def ssh(host: fleet.Fleet) -> str:
    """The parameters that lead to this host."""
    login = {"port": host["node1"].port, "key": str(host.directory / "id"), "known_hosts": str(host.known_hosts)}
    return f"ssh: {json.dumps(login)}\n"


@pytest.fixture(scope="module")
def console(registry: Running, ssh: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    with serving(tmp_path_factory.mktemp("console"), port_of(registry), idle_timeout=60, more=ssh) as console:
        yield console
        assert console.end() == 0
        # The next session closes the record of a killed one.
        assert {directory for directory in console.records if not (directory / record.RECORD).exists()} <= {*killed}
        assert {record.history_of(directory).outcome for directory in killed} <= {"died"}


killed: list[Path] = []
"""The records of sessions whose kernel a test killed. The server closes all others when it ends."""


@pytest.fixture(scope="module", autouse=True)
def abandoned(console: Console, browser: Browser) -> Path:
    """The record of a session whose page disappeared: Playwright closes it without an event, like a crash."""
    opened_page(console, browser).close()
    return console.records[0]


@pytest.fixture
def own_page(console: Console, browser: Browser) -> Iterator[Page]:
    """A new session, for a test that ends it."""
    with opened_page(console, browser) as opened:
        yield opened


@pytest.fixture(scope="module")
def shared_page(console: Console, browser: Browser) -> Iterator[Page]:
    with opened_page(console, browser) as opened:
        yield opened


@pytest.fixture
def page(shop: Pusher, shared_page: Page) -> Page:
    """The shared session without a question or a search, after it has read the registry again."""
    refuse = shared_page.get_by_role("button", name="Refuse", exact=True)
    if refuse.is_visible():
        refuse.click()
        expect(refuse).to_be_hidden()
    marker = f"marker/{uuid.uuid4().hex}"
    shop.image(marker, "1.0", (BASE,))
    press(shared_page, "Read again")
    choose(shared_page, marker, "1.0")
    shared_page.get_by_label("Search", exact=True).fill("")
    expect(shared_page.get_by_label("Repositories")).to_contain_text("team/service-00")
    return shared_page


def port_of(registry: Running) -> int:
    return int(registry.url.rpartition(":")[2])


def opened_page(console: Console, browser: Browser, *, loses_kernel: bool = False) -> Page:
    """Open the page, and wait until the catalog is read. It must load nothing from other servers."""
    page = browser.new_page(viewport={"width": 1300, "height": 1000})
    if loses_kernel:
        page.add_init_script(ASK_OFTEN)
    loaded: list[str] = []
    page.on("requestfinished", lambda request: loaded.append(request.url))
    page.goto(console.url)
    expect(page.get_by_role("status")).to_contain_text("repositories, read at")
    assert len(loaded) > 5
    assert [url for url in loaded if not url.startswith((console.address, "data:", "blob:"))] == []
    return page


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def choose(page: Page, repository: str, tag: str) -> None:
    page.get_by_label("Search", exact=True).fill(repository)
    rows = page.get_by_label("Repositories")
    expect(rows.locator("option").first).to_have_text(repository)
    rows.select_option(repository)
    expect(page.get_by_role("heading", name=repository, exact=True)).to_be_visible()
    row = page.get_by_label("Tags").locator("option", has_text=re.compile(rf"^{re.escape(tag)}\s"))
    expect(row).to_contain_text("2016-06-03")
    row.click()
    expect(page.get_by_role("heading", name=tag, exact=True)).to_be_visible()


def tags(registry: Running, repository: str) -> list[str]:
    return requests.get(f"{registry.url}/v2/{repository}/tags/list", timeout=10).json()["tags"] or []


def names(rows: Locator) -> list[str]:
    return [text.split("\N{NO-BREAK SPACE}")[0] for text in rows.locator("option").all_inner_texts()]


def test_a_deleted_tag_disappears_from_the_page_and_the_registry(
    shop: Pusher, registry: Running, console: Console, own_page: Page
) -> None:
    page = own_page
    choose(page, "web/shop", "1.1")
    press(page, "Delete…")
    question = page.get_by_role("heading", name="delete web/shop:1.1: also deletes stable (same image)")
    expect(question).to_be_visible()
    assert sorted(tags(registry, "web/shop")) == ["1.0", "1.1", "stable"]
    press(page, "Approve")
    expect(page.get_by_label("Tags").locator("option")).to_have_count(1)
    assert names(page.get_by_label("Tags")) == ["1.0"]
    assert tags(registry, "web/shop") == ["1.0"]
    expect(page.locator(".rc-log")).to_contain_text("changed")
    expect(page.locator(".rc-log")).to_contain_text("delete web/shop:1.1")

    press(page, "End session")
    expect(page.get_by_text("This session has ended")).to_be_visible()
    directory = console.records[-1]
    assert verify(directory).ok
    content = json.loads((directory / record.RECORD).read_text())
    (section,) = content["chapters"][0]["sections"]
    assert (section["title"], section["outcome"]) == ("delete web/shop:1.1", "changed")
    assert [(gate["name"], gate["answer"]) for gate in section["gates"]] == [("delete-tag", "approved")]


@pytest.mark.long(part="variants")
def test_an_approval_waits_for_the_required_reason(
    shop: Pusher, registry: Running, ssh: str, browser: Browser, tmp_path: Path
) -> None:
    (tmp_path / "site.yml").write_text(f"{site(port_of(registry), ssh)}require_reason: true\n")
    with serving_page("console", tmp_path, Path("site.yml"), "apply") as console, opened_page(console, browser) as page:
        choose(page, "web/shop", "1.0")
        press(page, "Delete…")
        press(page, "Approve")
        expect(page.get_by_label("Reason")).to_be_focused()
        assert "1.0" in tags(registry, "web/shop")
        page.keyboard.type("ticket 4711")
        press(page, "Approve")
        expect(page.locator(".rc-log")).to_contain_text("changed")
    assert "1.0" not in tags(registry, "web/shop")
    (gate,) = (entry for entry in journal.read(console.records[0] / journal.NAME) if entry["event"] == "gate")
    assert (gate["answer"], gate["reason"]) == ("approved", "ticket 4711")


@pytest.mark.long(part="variants")
def test_ctrl_c_names_the_running_action_and_a_second_one_does_not_cut_it_off(
    shop: Pusher, registry: Running, host: fleet.Fleet, ssh: str, browser: Browser, tmp_path: Path
) -> None:
    slow = host["node1"].home / "slow"
    with (
        serving(tmp_path, port_of(registry), more=ssh) as console,
        opened_page(console, browser, loses_kernel=True) as page,
    ):
        choose(page, "web/shop", "1.0")
        press(page, "Delete…")
        expect(page.get_by_role("button", name="Approve")).to_be_visible()
        slow.touch()
        try:
            press(page, "Approve")
            until(slow.with_name("waiting").exists)
            console.process.send_signal(signal.SIGINT)
            until(lambda: "waiting for the end of: delete web/shop:1.0\n" in console.output)
            console.process.send_signal(signal.SIGINT)
            until(lambda: console.output.count(server.ENDING) == 2)
        finally:
            slow.unlink()
        assert console.process.wait(60) == 0
        expect(page.get_by_text("no longer answers")).to_be_visible()
    assert "1.0" not in tags(registry, "web/shop")
    history = record.history_of(console.records[0])
    assert (history.outcome, history.closed) == ("changed", True)


def test_a_deletion_asks_again_for_a_tag_that_moved_meanwhile(shop: Pusher, registry: Running, page: Page) -> None:
    choose(page, "web/shop", "1.1")
    press(page, "Delete…")
    expect(page.get_by_role("button", name="Approve")).to_be_visible()
    moved = shop.image("web/shop", "1.1", (BASE, layer("pushed meanwhile")))
    press(page, "Approve")
    expect(page.locator(".rc-page")).to_contain_text(moved["digest"].removeprefix("sha256:")[:12])
    press(page, "Refuse")
    expect(page.locator(".rc-log")).to_contain_text("refused")
    assert sorted(tags(registry, "web/shop")) == ["1.0", "1.1", "stable"]


@pytest.mark.long(part="variants")
def test_an_image_is_promoted(shop: Pusher, registry: Running, page: Page) -> None:
    choose(page, "web/shop", "1.1")
    press(page, "Tag…")
    page.get_by_label("Repository", exact=True).fill("prod/shop")
    page.get_by_label("Tag", exact=True).fill("2016-06")
    press(page, "Tag it…")
    press(page, "Approve")
    expect(page.locator(".rc-log")).to_contain_text("tag web/shop:1.1 as prod/shop:2016-06")
    expect(page.locator(".rc-log tr", has_text="prod/shop:2016-06").locator(".rc-warning")).to_be_visible()
    assert tags(registry, "prod/shop") == ["2016-06"]
    page.get_by_label("Search", exact=True).fill("prod:06")
    expect(page.get_by_label("Repositories").locator("option")).to_have_text(["prod/shop:2016-06"])


@pytest.mark.long(part="variants")
def test_the_page_can_be_used_by_keyboard(shop: Pusher, page: Page) -> None:
    page.get_by_label("Search", exact=True).focus()
    page.keyboard.type("service-2")
    expect(page.get_by_label("Repositories").locator("option")).to_have_count(10)
    for _ in range(2):  # past the button "Read again"
        page.keyboard.press("Tab")
    expect(page.get_by_label("Repositories")).to_be_focused()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("ArrowDown")
    expect(page.get_by_role("heading", name="team/service-21", exact=True)).to_be_visible()
    expect(page.get_by_label("Tags").locator("option")).to_contain_text(["2016-06-03"])
    page.get_by_label("Tags").focus()
    page.keyboard.press("ArrowDown")
    expect(page.get_by_role("button", name="Delete…")).to_be_visible()


def test_read_again_shows_a_new_tag_of_the_open_repository(shop: Pusher, page: Page) -> None:
    shop.image("web/growing", "1.0", (BASE,))
    press(page, "Read again")
    choose(page, "web/growing", "1.0")
    shop.image("web/growing", "2.0", (BASE, layer("new")))
    press(page, "Read again")
    expect(page.get_by_label("Tags").locator("option")).to_contain_text(["2.0", "1.0"])
    expect(page.get_by_role("heading", name="1.0", exact=True)).to_be_visible()
    pushed = shop.image("web/growing", "3.0", (BASE, layer("newer")))
    page.get_by_label("Search", exact=True).fill("web/growing:3")
    page.get_by_label("Repositories").select_option("web/growing:3.0")
    expect(page.get_by_text(pushed["digest"])).to_be_visible()


def test_the_question_names_the_app_whose_tag_moves(
    shop: Pusher, registry: Running, ssh: str, browser: Browser, tmp_path: Path
) -> None:
    marathon, port = FakeMarathon(), port_of(registry)
    marathon.put({"id": "/shop", "container": {"docker": {"image": f"127.0.0.1:{port}/web/shop:stable"}}})
    with Loopback(marathon.reply) as api:
        more = (
            f"marathon: {{http_port: {api.port}}}\nmesos: {{master: {{allow_even: true}}, slave: {{ports: '[3-4]'}}}}\n"
        )
        parameters = site(port, ssh + more).replace("docker,", "docker, mesos_master, mesos_slave, marathon,")
        (tmp_path / "site.yml").write_text(parameters)
        with (
            serving_page("console", tmp_path, Path("site.yml"), "apply") as console,
            opened_page(console, browser) as page,
        ):
            page.set_viewport_size({"width": 1280, "height": 600})
            choose(page, "web/shop", "1.0")
            press(page, "Tag…")
            page.get_by_label("Tag", exact=True).fill("stable")
            press(page, "Tag it…")
            expect(page.get_by_role("heading", name="the tag is used by app /shop")).to_be_in_viewport(ratio=0.9)
            expect(page.get_by_role("button", name="Refuse")).to_be_in_viewport(ratio=0.9)
            press(page, "Refuse")
            expect(page.locator(".rc-log")).to_contain_text("refused")


def test_content_of_the_registry_is_not_executed(registry: Running, page: Page) -> None:
    pusher = Pusher(registry.url)
    steps = {"history": [{"created": "2016-06-03T09:12:50Z", "created_by": EVIL}], "created": "2016-06-03T09:12:50Z"}
    config = {"mediaType": "application/json", **pusher.blob("web/evil", json.dumps(steps).encode())}
    content = {"mediaType": "application/octet-stream", **pusher.blob("web/evil", BASE)}
    manifest = {"schemaVersion": 2, "mediaType": DOCKER_MANIFEST, "config": config, "layers": [content]}
    pusher.manifest("web/evil", "1.0", manifest, DOCKER_MANIFEST)
    press(page, "Read again")
    choose(page, "web/evil", "1.0")
    expect(page.get_by_text(EVIL)).to_be_visible()
    assert page.locator("img").count() == 0
    assert page.title() == "registry_console"


def test_the_contrast_is_sufficient_in_light_and_dark(shop: Pusher, page: Page) -> None:
    """WCAG 2.1, 1.4.3: a contrast of at least 4.5, except for disabled elements."""
    choose(page, "web/shop", "1.1")
    press(page, "Delete…")
    expect(page.get_by_role("button", name="Approve")).to_be_visible()
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        paper = page.evaluate("getComputedStyle(document.body).backgroundColor")
        assert (sum(map(int, re.findall(r"\d+", paper)[:3])) < 200) == (scheme == "dark")
        contrasts = page.evaluate(CONTRASTS)
        assert len(contrasts) > 50
        assert [contrast for contrast in contrasts if contrast[0] < 4.5] == [], scheme


def test_page_and_kernel_require_the_token(console: Console, page: Page, browser: Browser) -> None:
    other = browser.new_context().new_page()  # without the cookie of the first page
    other.goto(console.address)
    expect(other.get_by_text("Token authentication is enabled")).to_be_visible()
    assert "Repositories" not in other.content()
    kernel = page.evaluate("JSON.parse(document.getElementById('jupyter-config-data').textContent).kernelId")
    opens = """url => new Promise(resolve => {
      const socket = new WebSocket(url);
      socket.onopen = () => resolve("open");
      socket.onerror = () => resolve("refused");
    })"""
    socket = f"{console.address.replace('http', 'ws')}/api/kernels/{kernel}/channels"
    assert other.evaluate(opens, socket) == "refused"
    assert page.evaluate(opens, socket) == "open"
    other.context.close()


@pytest.mark.long(part="variants")
def test_a_killed_kernel_leaves_a_session_that_died(
    shop: Pusher, registry: Running, console: Console, browser: Browser
) -> None:
    page = opened_page(console, browser, loses_kernel=True)
    directory = console.records[-1]
    choose(page, "web/shop", "1.1")
    press(page, "Delete…")
    expect(page.get_by_role("button", name="Approve")).to_be_visible()
    kernel = page.evaluate("JSON.parse(document.getElementById('jupyter-config-data').textContent).kernelId")
    (process,) = [
        int(path.name)
        for path in Path("/proc").glob("[0-9]*")
        if path.is_dir() and kernel in _command(path) and "kernel_app" in _command(path)
    ]
    expect(page.get_by_text("no longer answers")).to_be_hidden()
    killed.append(directory)
    os.kill(process, signal.SIGKILL)
    until(lambda: not Path(f"/proc/{process}").exists() or "Z" in _state(process))
    history = record.history_of(directory)
    assert (history.outcome, history.closed) == ("died", False)
    assert history.chapters[0].sections[-1].outcome == "died"
    assert sorted(tags(registry, "web/shop")) == ["1.0", "1.1", "stable"]
    expect(page.get_by_text("no longer answers")).to_be_visible()
    expect(page.get_by_role("alert").locator("code")).to_have_text("runbook record show")
    page.close()


def _command(path: Path) -> str:
    try:
        return (path / "cmdline").read_text()
    except OSError:  # the process has ended
        return ""


def _state(process: int) -> str:
    return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0]


@pytest.mark.long(part="variants")
def test_the_console_works_in_jupyterlab(
    shop: Pusher, registry: Running, ssh: str, jupyterlab: JupyterLab, browser: Browser, tmp_path: Path
) -> None:
    (tmp_path / "site.yml").write_text(site(port_of(registry), ssh))
    jupyterlab.write(
        "console.ipynb",
        [
            "from runbook.chapters import RegistryConsole\n"
            f"console = RegistryConsole.open('{tmp_path}/site.yml', mode='apply')\n"
            "console",
            "console.show()",
        ],
    )
    page = jupyterlab.open(browser, "console.ipynb")
    run_all(page)
    choose(page, "web/shop", "1.0")
    press(page, "Delete…")
    press(page, "Approve")
    expect(page.get_by_label("Tags").locator("option")).to_have_count(2)
    assert sorted(tags(registry, "web/shop")) == ["1.1", "stable"]
    press(page, "End session")
    expect(page.get_by_text("This session has ended")).to_be_visible()
    page.close()


@pytest.mark.long(part="variants")
def test_closing_the_page_ends_the_session(console: Console, own_page: Page) -> None:
    directory = console.records[-1]
    assert not (directory / record.RECORD).exists()
    own_page.goto("about:blank")
    until((directory / record.RECORD).exists, 50)  # reported by the page, before the idle timeout
    history = record.history_of(directory)
    assert (history.outcome, history.closed) == ("ok", True)


@pytest.mark.long(part="variants")
def test_a_session_ends_after_its_page_disappeared(abandoned: Path) -> None:
    until((abandoned / record.RECORD).exists)
    history = record.history_of(abandoned)
    assert (history.outcome, history.closed) == ("ok", True)
