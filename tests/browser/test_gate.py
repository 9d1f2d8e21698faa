"""A gate in a real JupyterLab: its button works while its cell is running."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from runbook.run.workspace.settings import DEFAULTS
from tests.support.browser.jupyterlab import KERNELS, JupyterLab, choose, run_all

pytestmark = pytest.mark.browser

SETUP = """
import pandas as pd
from runbook import events
from runbook.engine.gates.approval import Approval

emitted = []
unsubscribe = events.subscribe(emitted.append)
evidence = pd.DataFrame({"host": ["node1"], "consequence": ["3 <containers> end"]})
"""
SHORT_DEADLINE = "from runbook.engine.gates import dialog; dialog.SUBSHELL_DEADLINE = 1.0"
ASK = """
answer = Approval().ask("restart-docker", "restart docker on node1", evidence)
print("approved by", answer.how)
"""
SHOW = "print([(event['name'], event['answer'], event['how']) for event in emitted if event['event'] == 'gate'])"


@pytest.fixture(scope="module")
def notebook(jupyterlab: JupyterLab, browser: Browser) -> Iterator[Page]:
    jupyterlab.write("gate.ipynb", [SETUP, ASK, SHOW])
    with jupyterlab.open(browser, "gate.ipynb") as page:
        yield page


@pytest.fixture
def page(notebook: Page) -> Page:
    return run_to_gate(notebook)


def run_to_gate(page: Page) -> Page:
    """Remove what an earlier test has left, and run the notebook until it waits at its gate."""
    running = page.locator(".jp-InputPrompt", has_text="[*]")
    if running.count():
        interrupt(page)
        expect(running).to_have_count(0)
    choose(page, "Edit", "Clear Outputs of All Cells")
    expect(page.locator(".jp-OutputArea-output")).to_have_count(0)
    run_all(page)
    page.get_by_role("button", name="Approve", exact=True).wait_for()
    return page


def interrupt(page: Page) -> None:
    choose(page, "Kernel", "Interrupt Kernel")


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
        "  node1: 3 <containers> end",
        "  hint: to be asked again, run the cell again",
    ]
    expect(output(page, 2)).to_have_count(0)


@pytest.mark.long(part="variants")
def test_interrupted_gate_is_not_approved(page: Page) -> None:
    interrupt(page)
    expect(output(page, 1)).to_contain_text("KeyboardInterrupt")


@pytest.mark.long(part="variants")
def test_reloaded_page_says_how_to_be_asked_again(jupyterlab: JupyterLab, browser: Browser) -> None:
    jupyterlab.write("reloaded.ipynb", [SETUP, ASK, SHOW])
    with jupyterlab.open(browser, "reloaded.ipynb") as page:
        run_to_gate(page)
        with page.expect_response(lambda response: response.request.method == "PUT" and "/contents/" in response.url):
            choose(page, "File", "Save All")
        page.on("dialog", lambda dialog: dialog.accept())
        page.reload()
        hint = page.get_by_text("No buttons, as after a reload")
        hint.wait_for()
        page.get_by_text("Python 3 (ipykernel) |").wait_for()
        interrupt(page)
        page.get_by_text("Python 3 (ipykernel) | Idle").wait_for()
        page.locator(".jp-Notebook .jp-InputPrompt").nth(1).click()
        page.keyboard.press("Shift+Enter")
        page.get_by_role("button", name="Approve", exact=True).click()
        expect(output(page, 1)).to_have_text("approved by button\n")
        expect(hint).to_have_count(0)


@pytest.fixture(scope="module")
def without_subshells(jupyterlab: JupyterLab, browser: Browser) -> Iterator[Page]:
    """The notebook in a JupyterLab with its default settings, which sends the messages of widgets to the main shell."""
    jupyterlab.write("typed.ipynb", [SETUP + SHORT_DEADLINE, ASK, SHOW])
    jupyterlab.configure(KERNELS)
    try:
        page = jupyterlab.open(browser, "typed.ipynb")
    finally:
        jupyterlab.configure(KERNELS, **DEFAULTS[KERNELS])
    with page:
        yield page


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(("typed", "printed"), [("restart-docker", "approved by typed"), ("no", "GateRefused")])
def test_answer_is_typed_if_buttons_cannot_be_pressed(without_subshells: Page, typed: str, printed: str) -> None:
    page = run_to_gate(without_subshells)
    expect(page.locator(".jp-Stdin-prompt")).to_contain_text("Type restart-docker to approve:")
    field = page.locator(".jp-Stdin-input")
    field.fill(typed)
    field.press("Enter")
    expect(output(page, 1)).to_contain_text(printed)
