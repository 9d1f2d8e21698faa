"""Tables in a real browser: their width, search and sorting."""

from collections.abc import Iterator

import pandas as pd
import pytest
from playwright.sync_api import Browser, Page

from runbook.views.tables import Table

pytestmark = pytest.mark.browser


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A wide table of 1,200 rows, in the room that the output of a cell has in a notebook 700 pixels wide."""
    frame = pd.DataFrame({"host": [f"node{n}" for n in range(1200)], "CPUs": [n / 4 for n in range(1200)]})
    frame = frame.assign(**{f"digest{n}": "0123456789abcdef" * 4 for n in range(4)})
    opened = browser.new_page(viewport={"width": 620, "height": 800})
    opened.set_content(f'<!doctype html><body style="font:13px sans-serif">{Table(frame)._repr_html_()}')
    yield opened
    opened.close()


def first_hosts(page: Page) -> list[str]:
    return page.locator("tbody tr:first-child td:first-child").all_text_contents()


def test_a_wide_table_stays_within_the_page_and_is_searched_and_sorted(page: Page) -> None:
    assert page.evaluate("document.documentElement.scrollWidth - innerWidth") <= 0
    assert page.locator("output").text_content() == " 1000 of 1200 rows"
    page.get_by_label("Search").fill("NODE11")
    assert page.locator("output").text_content() == " 111 of 1200 rows"
    for expected in ("node11", "node1199"):
        page.get_by_text("CPUs").click()
        assert first_hosts(page) == [expected]
