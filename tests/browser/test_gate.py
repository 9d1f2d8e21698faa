"""A gate in a real JupyterLab: its button works while its cell is running."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from lab_in_browser import JupyterLab, run_all, running
from playwright.sync_api import Browser, Locator, Page, expect

pytestmark = pytest.mark.browser

SETUP = """
import pandas as pd
from runbook import events
from runbook.remote.gates.approval import Approval

emitted = []
unsubscribe = events.subscribe(emitted.append)
evidence = pd.DataFrame({"host": ["node1"], "consequence": ["3 <containers> end"]})
"""
ASK = """
answer = Approval().ask("restart-docker", "restart docker on node1", evidence)
print("approved by", answer.how)
"""
SHOW = "print([(event['name'], event['answer'], event['how']) for event in emitted if event['event'] == 'gate'])"
KERNELS = "@jupyterlab/apputils-extension:kernels-settings"


@pytest.fixture(scope="module")
def jupyterlab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JupyterLab]:
    with running(tmp_path_factory.mktemp("jupyterlab")) as lab:
        yield lab


@pytest.fixture
def page(jupyterlab: JupyterLab, browser: Browser, request: pytest.FixtureRequest) -> Iterator[Page]:
    """The notebook, waiting at its gate."""
    name = f"{request.node.name}.ipynb"
    jupyterlab.write(name, [SETUP, ASK, SHOW])
    opened = jupyterlab.open(browser, name)
    run_all(opened)
    opened.get_by_role("button", name="Approve", exact=True).wait_for()
    yield opened
    opened.close()


def output(page: Page, cell: int) -> Locator:
    """The last thing that a cell printed."""
    return page.locator(".jp-Notebook .jp-Cell").nth(cell).locator(".jp-OutputArea-output pre").last


def test_approved_gate_continues_the_notebook(page: Page) -> None:
    question = page.locator(".runbook-gate-dialog")
    expect(question).to_contain_text("restart docker on node1")
    expect(question).to_contain_text("3 <containers> end")
    expect(page.locator(".jp-Notebook .jp-Cell").nth(1).locator(".jp-InputPrompt")).to_have_text("[*]:")  # it runs
    page.get_by_role("button", name="Approve", exact=True).click()
    expect(output(page, 1)).to_have_text("approved by button\n")
    expect(output(page, 2)).to_have_text("[('restart-docker', 'approved', 'button')]\n")
    expect(page.get_by_role("button", name="Approve", exact=True)).to_have_count(0)
    expect(page.locator(".runbook-gate summary")).to_contain_text("gate restart-docker approved by")


def test_refused_gate_stops_the_notebook_with_a_hint(page: Page) -> None:
    page.get_by_role("button", name="Refuse", exact=True).click()
    expect(output(page, 1)).to_contain_text("GateRefused")
    message = output(page, 1).inner_text().rstrip()
    assert message[message.rindex("GateRefused:") :].split("\n") == [
        "GateRefused: gate 'restart-docker' was not approved: restart docker on node1",
        "host   consequence",
        "node1  3 <containers> end",
        "  hint: the change was not made; run the cell again to be asked again",
    ]
    expect(output(page, 2)).to_have_count(0)


def test_interrupted_gate_is_not_approved(page: Page) -> None:
    page.get_by_role("menuitem", name="Kernel", exact=True).click()
    page.get_by_role("menuitem", name="Interrupt Kernel").click()
    expect(output(page, 1)).to_contain_text("KeyboardInterrupt")


@pytest.fixture
def without_subshells(jupyterlab: JupyterLab) -> Iterator[None]:
    """A frontend that sends the messages of widgets to the main shell."""
    jupyterlab.configure(KERNELS, commsOverSubshells="disabled")
    yield
    jupyterlab.configure(KERNELS)


@pytest.mark.usefixtures("without_subshells")
@pytest.mark.parametrize(("typed", "printed"), [("restart-docker", "approved by typed"), ("no", "GateRefused")])
def test_answer_is_typed_if_buttons_cannot_be_pressed(page: Page, typed: str, printed: str) -> None:
    expect(page.locator(".jp-Stdin-prompt")).to_contain_text("Type restart-docker to approve:")
    field = page.locator(".jp-Stdin-input")
    field.fill(typed)
    field.press("Enter")
    expect(output(page, 1)).to_contain_text(printed)
