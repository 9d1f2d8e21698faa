"""The commands of docs/tutorial.md, read from the page, do what it describes."""

import json
import os
import pty
import re
import select
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from runbook._util.concurrency import poll
from runbook.site import Site
from tests.support.lab.chapters import Journal, Operate, changed, is_settled
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="guides")

TUTORIAL = (CHECKOUT / "docs" / "tutorial.md").read_text(encoding="utf-8")
NUMBERED_STEPS = TUTORIAL.partition("\n## Rehearse on the lab\n")[0]
BLOCKS = [block.splitlines() for block in re.findall(r"(?ms)^```sh\n(.*?)^```", NUMBERED_STEPS)]
SILENCE = 600
"""Seconds for which a command may print nothing."""


@dataclass
class Terminal:
    """Runs lines as one shell would, on a pseudo-terminal. `make` leaves the running lab as it is."""

    checkout: Path
    home: Path
    state: list[str] = field(default_factory=lambda: ['make() { command make -o lab "$@"; }'])

    def enter(self, line: str, *, status: int = 0, answers: Mapping[str, str] | None = None) -> str:
        """Run a line, type each of `answers` once when its key appears, and return what was shown."""
        if line.startswith(("export ", "cd ")):
            self.state.append(line)
            return ""
        outside, inside = pty.openpty()
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
        environment |= {"HOME": str(self.home), "BROWSER": "true", "TERM": "dumb"}
        command = ["setsid", "--ctty", "--wait", "bash", "-ec", "\n".join([*self.state, line])]
        shown, pending = b"", dict(answers or {})
        streams = {"stdin": inside, "stdout": inside, "stderr": inside}
        with subprocess.Popen(command, cwd=self.checkout, env=environment, **streams) as process:
            os.close(inside)
            try:
                with suppress(OSError):  # Linux reports the end of the last writer as EIO
                    while select.select([outside], [], [], SILENCE)[0]:
                        shown += os.read(outside, 65536)
                        for prompt in [prompt for prompt in pending if prompt.encode() in shown]:
                            os.write(outside, pending.pop(prompt).encode())
                process.wait(60)
            finally:
                process.kill()
                os.close(outside)
        text = shown.decode(errors="replace")
        assert (process.returncode, pending) == (status, {}), f"{line}\n{text}"
        return text

    def record(self, line: str, *, status: int = 0, answers: Mapping[str, str] | None = None) -> Path:
        """Run a line as `enter` does, and return the record that its last line names."""
        return self.checkout / self.enter(line, status=status, answers=answers).splitlines()[-1]


@pytest.fixture
def terminal(operate: Operate, site_file: Path, tmp_path: Path) -> Terminal:
    """A terminal in a copy of the checkout whose lab is rolled out."""
    checkout, home = tmp_path / "checkout", tmp_path / "home"
    for directory in (checkout / "parameters", checkout / "outputs", checkout / ".venv", home):
        directory.mkdir(parents=True)
    for name in ("Makefile", "notebooks"):
        (checkout / name).symlink_to(CHECKOUT / name)
    (checkout / ".venv" / "bin").symlink_to(Path(sys.executable).parent)
    changed(site_file, checkout).rename(checkout / "parameters" / "lab.yml")
    return Terminal(checkout, home)


def outcome(record: Path) -> str:
    return str(json.loads((record / "record.json").read_text())["outcome"])


def test_the_tutorial(terminal: Terminal, site: Site) -> None:
    (rollout,), (path, status), (damage, verify), (plan,), (repair,), (touch, gated), (lab,), own, (check,) = BLOCKS

    def roll_out() -> Path:
        *_, report, following = terminal.enter(rollout).splitlines()
        assert following.startswith("next:   .venv/bin/runbook status ")
        return (terminal.checkout / report.removeprefix("report: ")).parent

    record = roll_out()
    if Journal.of(record).steps("changed"):  # otherwise this was the second rollout of the shared cluster already
        record = roll_out()
    assert (record / "report.html").is_file()
    assert Journal.of(record).steps("changed").keys() == set()

    terminal.enter(path)
    assert "3 of 3 masters" in terminal.enter(status)
    terminal.enter(damage)
    try:
        assert re.search(r"drift on node2\s+≠ file /etc/mesos-master/quorum", terminal.enter(verify, status=3))
        assert outcome(terminal.record(plan)) == "would change"
    finally:
        repaired = Journal.of(terminal.record(repair))
    assert {host for host, _ in repaired.steps("changed")} == {"node2"}
    assert repaired.having("gate") == []

    terminal.enter(touch)
    journal = Journal.of(terminal.record(gated, answers={"Type yes or no": "yes\n"}))
    assert [(gate["name"], gate["how"]) for gate in journal.having("gate")] == [("restart-docker", "terminal")]
    assert poll(lambda: is_settled(site), seconds=300)

    assert "no chapter was run" in terminal.enter(lab, answers={"Ctrl-C ends JupyterLab": "\x03"})

    addresses = iter(host.address for host in site.hosts)
    for line in own:
        terminal.enter(re.sub(r"192\.0\.2\.\d+", lambda _: next(addresses), line))
    parameters = terminal.home / "cluster" / "parameters" / "cluster.yml"
    assert [host.address for host in Site.load(parameters).hosts] == [host.address for host in site.hosts]
    parameters.write_bytes((terminal.checkout / "parameters" / "lab.yml").read_bytes())  # the reader completes it
    terminal.enter(check)
