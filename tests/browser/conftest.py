"""Fixtures of the tests in a browser."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from tests.support.browser.jupyterlab import JupyterLab, chromium, running


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Chromium, for one module: Playwright keeps an event loop running, which would disturb later tests."""
    with chromium() as browser:
        yield browser


@pytest.fixture(scope="session")
def jupyter_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JupyterLab]:
    with running(tmp_path_factory.mktemp("jupyterlab")) as lab:
        yield lab


@pytest.fixture(scope="module")
def jupyterlab(jupyter_server: JupyterLab) -> Iterator[JupyterLab]:
    """The one JupyterLab of all modules. The kernels of a module end with it."""
    yield jupyter_server
    jupyter_server.end_kernels()
