"""Chapters, operations, gates and parameters of a user's own, in a working directory."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner, Result

from runbook import own
from runbook.cli import main
from runbook.engine.gates.approval import Approval
from runbook.errors import GateRefused, ParameterError
from runbook.secrets import redact
from runbook.site import Site
from runbook.site.rollout_secrets import register_secrets
from tests.support.hosts.local import write_program
from tests.support.hosts.loopback import Fleet
from tests.support.needs import needs_root
from tests.support.refusals import THEN
from tests.support.running.own_directory import DOCS, blocks, write_site

SITE = Path("parameters/mine.yml")
HOST = "name: mine\nhosts:\n  - {name: node1, address: 127.0.0.1, roles: [docker]}\n"
STATE_AT_HOME = '\nfrom runbook.hosts.ssh import state_directory\n\nstate_directory.STATE_DIR = "state"\n'
"""For the end of a module: the kernel's scripts then stay in the home of the loopback host."""


@pytest.fixture(autouse=True)
def directory(working_directory: Path, fleet: Fleet) -> Iterator[Path]:
    (working_directory / "notebooks").mkdir()
    write_site(fleet, SITE)
    yield working_directory
    own.use(working_directory / "none")


def run(command: str, status: int = 0) -> Result:
    result = CliRunner().invoke(main, shlex.split(command.removeprefix("runbook ")), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result


def begin(kind: str, name: str, home: Path) -> Path:
    """Run `runbook new`, and keep what the module writes in the host's home."""
    run(f"new {kind} {name}")
    module = Path(f"own/{name}.py")
    module.write_text(module.read_text().replace("/var/lib/runbook/own", str(home / "own")) + STATE_AT_HOME)
    return module


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_guides_work(fleet: Fleet) -> None:
    guide, home = DOCS / "how-to/add-a-step.md", fleet["node1"].home
    (home / "swappiness").write_text("60\n")
    write_program(home / "bin", "sysctl", 'case $1 in (-n) cat swappiness;; (*) echo "${3#*=}" > swappiness;; esac')
    _, start, apply, operation = (block.splitlines() for block in blocks(guide, "sh"))
    for command in start:
        run(command)
    (home / "vm").symlink_to(home)
    _, step, chapter, *_ = blocks(guide, "python")
    Path("own/kernel.py").write_text(step.replace("/proc/sys", str(home)))
    Path("own/tuning.py").write_text(chapter + STATE_AT_HOME)
    write_site(fleet, SITE, blocks(guide, "yaml")[0])
    _, verified = (run(command) for command in apply)
    assert (home / "swappiness").read_text() == "1\n"
    record = json.loads(Path(verified.stdout.splitlines()[-1], "record.json").read_text())
    assert {"own/kernel.py", "own/tuning.py"} <= record["sources"].keys()
    _, planned = (run(command) for command in operation)
    assert "leave-note" in planned.output


@pytest.mark.slow
def test_new_chapter_applies_and_its_hint_approves_its_gate(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    file = fleet["node1"].home / "own/banner"
    begin("chapter", "banner", fleet["node1"].home)
    file.parent.mkdir()
    file.write_text("earlier\n")
    refused = run(f"rollout {SITE} --mode apply", 1)
    assert file.read_text() == "earlier\n"
    (offered,) = re.findall(r"runbook (apply --resume .* --approve change-banner)", refused.output)
    run(offered)
    assert file.read_text() != "earlier\n"

    write_site(fleet, SITE, "own_gates: [change-banner]\napprovals: [change-banner]\nown: {banner: {text: it's new}}")
    top = Path.cwd()
    monkeypatch.chdir(fleet["node1"].home.anchor)  # the modules are found beside the notebooks
    run(f"rollout {top / SITE} --mode apply --notebooks {top}/notebooks --outputs {top}/outputs")
    assert file.read_text() == "it's new\n"


def test_a_new_notebook_is_planned_with_the_chapters(directory: Path) -> None:
    assert "--chapters 20" in run("new notebook clean_up").output
    planned = run(f"plan {SITE}")

    assert "/var/lib/runbook/own/clean_up" in planned.output
    assert "runbook apply --plan" in planned.output
    assert not Path("own").exists()


def test_a_chapter_may_have_the_name_of_a_fact(directory: Path) -> None:
    run("new chapter disk")
    assert "class Disk(Chapter)" in Path("own/disk.py").read_text()


def test_a_notebook_changes_a_host_over_ssh_and_leaves_an_intact_record(fleet: Fleet) -> None:
    host = fleet["node1"]
    begin("chapter", "banner", host.home)
    write_site(fleet, SITE, "own: {banner: {text: welcome}}")

    applied = run(f"rollout {SITE} --mode apply --yes")

    assert (host.home / "own/banner").read_text() == "welcome\n"
    assert host.commands
    record = Path(applied.stdout.splitlines()[-1])
    summary = json.loads((record / "record.json").read_text())
    assert (summary["outcome"], summary["changed"]) == ("changed", 1)
    (notebook,) = record.glob("*_banner.ipynb")
    cells = [cell for cell in nbformat.read(notebook, as_version=4).cells if cell.cell_type == "code"]
    assert {cell.metadata.papermill["status"] for cell in cells} == {"completed"}
    assert "intact" in run(f"record verify {record}").output


@pytest.mark.long(part="variants")
@needs_root
def test_new_operation_applies(fleet: Fleet) -> None:
    begin("operation", "leave_note", fleet["node1"].home)
    assert "the site has no host node9" in run(f"operate leave_note {SITE} -p hosts=node9", 2).output
    assert not list(Path("outputs").iterdir())
    run(f"operate leave_note {SITE} -p hosts=node1 -p note=moved --mode apply --approve leave-note")
    assert (fleet["node1"].home / "own/leave_note").read_text() == "moved\n"


@pytest.mark.parametrize("command", ["rollout", "check"])
@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("own:\n  banner:\n    text: [a]", "mine.yml:7: own.banner.text: expected a string, got a list"),
        (
            "own:\n  banner:\n    txet: a",
            f"mine.yml:7: own.banner.txet: unknown parameter{THEN}Did you mean text?",
        ),
        (
            "own:\n  baner: {}",
            f"mine.yml:6: own.baner: no chapter declares this section{THEN}Did you mean banner?",
        ),
    ],
)
def test_wrong_section_is_refused_before_anything_runs(fleet: Fleet, command: str, section: str, message: str) -> None:
    run("new chapter banner")
    write_site(fleet, SITE, section)
    assert message in run(f"{command} {SITE}", 2).output
    assert (list(Path("outputs").iterdir()), fleet["node1"].connections) == ([], 0)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("\n\nimport no_such_module\n", "banner.py:3: cannot be imported: ModuleNotFoundError"),
        ("\ndef (\n", "banner.py:2: cannot be imported: SyntaxError"),
        ("", "runbook.own.banner has no chapter Banner"),
        ("from runbook import Chapter\nclass Banner(Chapter): number = '9'", "Banner has the number '9'"),
    ],
)
def test_broken_module_is_named_with_its_line(text: str, message: str) -> None:
    run("new chapter banner")
    Path("own/banner.py").write_text(text)
    assert message in run(f"rollout {SITE}", 2).output


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("chapter banner", "banner.py exists"),
        ("operation banner", "banner.py exists"),
        ("chapter ../up", "is not the name of a Python module"),
        ("chapter class", "is not the name of a Python module"),
        ("chapter file", "a built-in class or gate"),
        ("operation restart_docker", "a built-in class or gate"),
        ("chapter other --notebooks none", "Run `runbook init`"),
    ],
)
def test_new_overwrites_nothing(directory: Path, arguments: str, message: str) -> None:
    run("new chapter banner")
    before = sorted(directory.rglob("*"))
    assert message in run(f"new {arguments}", 2).output
    assert sorted(directory.rglob("*")) == before


def test_chapters_are_numbered_in_order() -> None:
    assert ["--chapters 20" in run("new chapter a").output, "--chapters 21" in run("new chapter b").output] == [
        True
    ] * 2


def test_secret_in_a_section_is_resolved_early_and_never_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    from runbook import Parameters, SecretReference

    class Login(Parameters):
        password: SecretReference

    monkeypatch.delenv("OWN_PASSWORD", raising=False)
    with pytest.raises(ParameterError, match=r"m\.yml:4: own\.db\.password: .*OWN_PASSWORD"):
        Site.parse(f"{HOST}own: {{db: {{password: 'env:OWN_PASSWORD'}}}}", Path("m.yml")).own_section("db", Login)
    assert "heron" not in Site.parse(f"{HOST}own: {{db: {{password: heron}}}}", Path("m.yml")).to_json()


def test_secret_in_a_section_is_masked_without_its_chapter(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OWN_LOGIN", "sandpiper-7")
    register_secrets(Site.parse(f"{HOST}own: {{db: {{host: db, logins: ['env:OWN_LOGIN']}}}}", Path("m.yml")))
    assert redact("db refused sandpiper-7") == "db refused ***"


@pytest.mark.parametrize(
    ("approvers", "two"),
    [
        ("2", True),
        ("1", False),
        ("{restart-docker: 2}", False),
        ("{restart-kafka: 2}\nown_gates: [restart-kafka]", True),
    ],
)
def test_two_persons_cover_own_gates(approvers: str, two: bool) -> None:
    approval = Approval.of(Site.parse(f"{HOST}allowed_signers: s\napprovers: {approvers}", Path("m.yml")), yes=True)
    if two:
        with pytest.raises(GateRefused, match="needs two persons"):
            approval.ask("restart-kafka", "restart")
    else:
        assert approval.ask("restart-kafka", "restart").approved


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("approvals: [restart-kafka]", "not listed under own_gates"),
        ("approvals: [{gate: restart-kafak}]\nown_gates: [restart-kafka]", "unknown value 'restart-kafak'"),
        ("own_gates: [restart-docker]", "restart-docker is a gate of the runbook"),
    ],
)
def test_gate_that_is_not_declared_is_refused(text: str, message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        Site.parse(f"{HOST}{text}", Path("m.yml"))
