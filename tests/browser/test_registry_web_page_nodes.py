"""The registry web UI of chapter 8 in a browser, on a node of the lab."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

import rehearsal as labs
from runbook.services.registry_web.chapter import RegistryWeb
from tests.support.lab.registry_page import LISTED, PAGE_PORT, REGISTRY_PORT, Prepared, prepared

pytestmark = [pytest.mark.browser, pytest.mark.lab]


@pytest.fixture(scope="module")
def ready() -> Iterator[Prepared]:
    with labs.up() as lab, prepared(lab) as ready:
        yield ready


@pytest.fixture
def url(ready: Prepared, working_directory: Path) -> str:
    """The address of the web UI that chapter 8 runs."""
    web = RegistryWeb.open(ready.site_file, mode="apply", approve_all=True)
    web.load_image()
    web.run_container()
    web.check_page()
    web.check_repositories()
    web.finish()
    return f"http://{ready.node.address}:{PAGE_PORT}/"


def test_the_web_ui_shows_repositories_tags_and_layers(browser: Browser, url: str, ready: Prepared) -> None:
    page = browser.new_page(viewport={"width": 900, "height": 600})
    requests: list[str] = []
    page.on("request", lambda request: requests.append(request.url))
    page.goto(url)
    expect(page.get_by_role("heading", name="Repositories")).to_be_visible()
    links = page.locator("table a")
    expect(links).to_have_text([*LISTED])
    expect(page.get_by_text(f"{ready.node.address}:{REGISTRY_PORT}", exact=True)).to_be_visible()
    expect(page.locator("footer")).to_contain_text("rehearsal double of hyper/docker-registry-web")
    links.filter(has_text="demo/hello").click()
    expect(page.get_by_role("heading", name="Tags")).to_be_visible()
    assert sorted(page.locator("table a").all_inner_texts()) == ["1.0", "1.1"]
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)  # read-only
    page.get_by_role("link", name="1.1").click()
    expect(page.get_by_text("1 layers")).to_be_visible()
    assert [request for request in requests if not request.startswith(url)] == []
