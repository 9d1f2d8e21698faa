"""Fixtures of the tests in a browser."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from lab_in_browser import chromium
from playwright.sync_api import Browser

from runbook.chapter import Chapter


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Chromium, for one module: Playwright keeps an event loop running, which would disturb later tests."""
    with chromium() as browser:
        yield browser


@pytest.fixture(autouse=True)
def no_open_chapter(locks: Path) -> Iterator[None]:
    """Close the chapter that a test left open, while its record and its lock files still exist."""
    yield
    if Chapter._current is not None:
        Chapter._current.close()
