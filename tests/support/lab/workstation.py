"""The directory and the commands of an operator who has adopted the lab."""

import os
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from rehearsal import Lab
from tests.support.lab.chapters import Journal
from tests.support.paths import CHECKOUT


@dataclass(frozen=True)
class Workstation:
    """Runs commands in `directory`, with the passwords of MySQL. pytest shows their output after a failure."""

    directory: Path
    environment: dict[str, str] = field(repr=False)

    @classmethod
    def adopting(cls, lab: Lab, node: str, directory: Path, status: int = 0) -> Workstation:
        """Return a workstation with `shop.yml`, as `adopt` writes it from this node on, and ends with `status`."""
        files = lab.directory
        passwords = {
            "RUNBOOK_MYSQL_PASSWORD": files.mysql_password.read_text().strip(),
            "RUNBOOK_MYSQL_ROOT_PASSWORD": files.mysql_root_password.read_text().strip(),
        }
        passwords |= {name.replace("MYSQL", "MYSQL_INITIAL"): value for name, value in passwords.items()}
        workstation = cls(directory, os.environ | passwords)
        access = "--ssh-config", "none", "--key", files.user_key, "--known-hosts", files.known_hosts
        workstation.run("adopt", lab.node(node).address, *access, "--to", "shop.yml", statuses=(status,))
        return workstation

    def run(self, *words: str | Path, statuses: tuple[int, ...] = (0,)) -> str:
        command = [Path(sys.executable).with_name("runbook"), *words]
        result = subprocess.run(
            command, cwd=self.directory, env=self.environment, input="", capture_output=True, text=True, check=False
        )
        print("$ runbook", *words, f"\n{result.stdout}{result.stderr}")
        assert result.returncode in statuses
        return result.stdout

    def operate(self, outputs: str, *words: str | Path, statuses: tuple[int, ...] = (0,)) -> str:
        """Run a command that leaves a record, and return its output."""
        return self.run(*words, "--outputs", outputs, "--notebooks", CHECKOUT / "notebooks", statuses=statuses)

    def record(self, outputs: str, *words: str | Path, statuses: tuple[int, ...] = (0,)) -> Path:
        """Run a command that leaves a record, and return that."""
        self.operate(outputs, *words, statuses=statuses)
        (record,) = (self.directory / outputs).glob("[!.]*/")
        return record

    def edited(self, name: str, section: str, **values: object) -> str:
        """Write `shop.yml` with other values in a section, and return the name of the new file."""
        parameters = yaml.safe_load((self.directory / "shop.yml").read_text())
        parameters.setdefault(section, {}).update(values)
        (self.directory / f"{name}.yml").write_text(yaml.safe_dump(parameters, sort_keys=False))
        return f"{name}.yml"

    def apply_line(self, field: str, value: object, chapters: str, status: int = 0) -> Journal:
        """Give a dotted field of `shop.yml` another value, and apply the plan of these chapters."""
        file = self.directory / "shop.yml"
        section = parameters = yaml.safe_load(file.read_text())
        *sections, name = field.split(".")
        for key in sections:
            section = section.setdefault(key, {})
        section[name] = value
        file.write_text(yaml.safe_dump(parameters, sort_keys=False))
        plan = self.record(f"plan-{name}-{value}", "plan", file, "--chapters", chapters)
        words = ("apply", file, "--chapters", chapters, "--plan", plan)
        return Journal.of(self.record(f"apply-{name}-{value}", *words, statuses=(status,)))


def assert_idle(record: Path) -> None:
    """Assert that a run compared something, and has no change, no gate, and no check that fails."""
    journal = Journal.of(record)
    assert {"ok"} <= journal.statuses.keys() <= {"ok", "skipped"}
    assert [*journal.having("gate_expected"), *journal.having("gate")] == []
    assert [check["name"] for check in journal.having("check") if check["evaluated"] and not check["holds"]] == []
