"""`runbook validate`: what the files of a working directory alone show."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner

from runbook import chapters, own
from runbook.cli import main
from runbook.run.rollout import own_code
from tests.support.paths import CHECKOUT
from tests.support.refusals import THEN

SITE = """\
name: mine
ssh: {key: ~/none/id, config: ~/none/config}
software: none
hosts:
  - {name: node1, address: 127.0.0.1, roles: [docker]}
"""
SHOP = """\
from runbook import Chapter, OwnSection, Parameters, SecretReference

class ShopParameters(Parameters):
    token: SecretReference

class Shop(Chapter):
    number = "20"
    settings = OwnSection("shop", ShopParameters)
"""


@pytest.fixture(autouse=True)
def directory(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name in ("notebooks", "own"):
        Path(name).mkdir(exist_ok=True)
    Path("site.yml").write_text(SITE + "own: {shop: {token: 'env:NO_SUCH_TOKEN'}}\n")
    Path("own/shop.py").write_text(SHOP)
    write_notebook("20_shop", "from runbook.own.shop import Shop\nshop = Shop.open(site_file)")
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("a connection was opened"))
    yield
    own.use(working_directory / "none")


def write_notebook(name: str, *sources: str) -> Path:
    parameters = nbformat.v4.new_code_cell('site_file = ""\nmode = "plan"', metadata={"tags": ["parameters"]})
    path = Path(f"notebooks/{name}.ipynb")
    nbformat.write(nbformat.v4.new_notebook(cells=[parameters, *map(nbformat.v4.new_code_cell, sources)]), path)
    return path


def run(status: int, *words: str) -> str:
    result = CliRunner().invoke(main, words or ("validate", "site.yml"), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def test_it_needs_nothing_of_the_operator_and_leaves_no_record() -> None:
    write_notebook(
        "21_plain",
        "%matplotlib inline\nfrom runbook import Sysctl, errors, own\nfrom runbook.own import shop\nimport absent",
        "%%bash\nif true; then ls; fi",
        "await run.apply([Sysctl('vm.swappiness', 10), Sysctl(name, 1)])\n!ls",
    )
    Path("notebooks/changed-20_shop.ipynb").write_text("outdated")
    assert run(0) == "valid: 1 parameter file, 2 notebooks\n"
    assert not list(Path().glob("outputs/*"))


def test_the_shipped_files_are_valid() -> None:
    run(0, "validate", f"{CHECKOUT}/parameters/production.yml", "--notebooks", f"{CHECKOUT}/notebooks")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("x = = 1", "SyntaxError: invalid syntax"),
        ("return 1", "SyntaxError: 'return' outside function"),
        ("from runbook import Sysctll", f"runbook has no Sysctll{THEN}Did you mean Sysctl?"),
        ("from runbook import Step", "runbook has no Step"),
        ("import runbook.own.shpo", "there is no module runbook.own.shpo"),
        ("from runbook.own.shop import shopping", "runbook.own.shop has no shopping"),
        ("from runbook import Cron as C; C('a', '0 25 * * *', 'true')", "cron job a: '25' in '0 25 * * *' is no hour"),
    ],
)
@pytest.mark.parametrize("above", ["\n\n", "%%time\npass\n"])
def test_a_fault_of_a_cell_has_its_line_in_the_file_and_in_the_cell(above: str, line: str, message: str) -> None:
    path = write_notebook("21_mine", above + line)
    number = path.read_text().splitlines().index(f"    {json.dumps(line)}") + 1
    assert run(2).startswith(f"✗ {path}:{number}: cell 2, line 3: {message}")


@pytest.mark.parametrize(
    "text",
    [
        '{\n<<<<<<< HEAD\n"runbook.own"',
        '["runbook.own"]',
        '{"nbformat": 4, "x": "runbook.own"}',
        '{"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": ["runbook.own"]}',
        '{"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": [{"cell_type": "code"}]}',
    ],
)
def test_a_damaged_notebook_is_one_problem(text: str) -> None:
    Path("notebooks/21_bad.ipynb").write_text(text)
    output = run(2)
    assert output.startswith("✗ notebooks/21_bad.ipynb:")
    assert "\n1 problem: " in output
    assert not own_code.find_problems([], Path("notebooks")), "it must not keep `check` from the hosts"


def test_all_problems_are_reported_together() -> None:
    Path("other.yml").write_text(SITE + "app_files: [web.json]\nmesoss: {}\n")
    Path("web.json").write_text('{\n"id": "/web",,\n}')
    Path("site.yml").write_text(SITE + "own: {shpo: {}}\n")
    Path("own/exits.py").write_text("import sys\nsys.exit(0)\n")
    Path("own/parts").mkdir()
    Path("own/parts/broken.py").write_text("\ndef (\n")
    write_notebook("20_twin")
    nbformat.write(nbformat.v4.new_notebook(), "notebooks/22_empty.ipynb")
    output = run(2, "validate", "site.yml", "other.yml")
    for expected in (
        "other.yml:7: mesoss: unknown parameter",
        "web.json:2: ",
        "site.yml:6: own.shpo: no chapter declares this section",
        "own.shop.token: required parameter missing",
        "own/exits.py:2: cannot be imported: SystemExit",
        "own/parts/broken.py:2: cannot be imported: SyntaxError",
        "20_twin.ipynb: 20_shop.ipynb has the number 20 too",
        "22_empty.ipynb: site_file: ",
    ):
        assert expected in output


def test_a_directory_without_notebooks_is_not_valid() -> None:
    assert "no notebooks were found" in run(2, "validate", "site.yml", "--notebooks", "parameters")


def test_check_finds_a_broken_module_for_a_site_without_own_sections() -> None:
    Path("site.yml").write_text("name: mine\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]\n")
    Path("own/shop.py").write_text("\nimport no_such_module\n")
    assert "shop.py:2: cannot be imported" in run(2, "check", "site.yml")


@pytest.mark.parametrize("command", ["plan", "verify"])
def test_a_script_can_give_no_input_to_every_mode(command: str) -> None:
    assert "there is no chapter 99" in run(
        2, command, f"{CHECKOUT}/parameters/production.yml", "--no-input", "--chapters", "99"
    )


def test_only_an_unchanged_copy_of_a_shipped_notebook_is_taken_as_valid(monkeypatch: pytest.MonkeyPatch) -> None:
    copy, shipped = Path("notebooks/01_zookeeper.ipynb"), (CHECKOUT / "notebooks/01_zookeeper.ipynb").read_text()
    copy.write_text(shipped.replace("import ZooKeeper", "import Zookeeper"))
    assert "runbook.chapters has no Zookeeper" in run(2)
    copy.write_text(shipped)
    monkeypatch.delitem(chapters.MODULES, "ZooKeeper")  # it is not imported
    assert "2 notebooks" in run(0)
