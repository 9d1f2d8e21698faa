"""The working directory of one scene, with its own parameter file, secrets and records."""

import os
import shutil
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path

import yaml

from rehearsal import Lab
from tests.lab.failures.kernel import Kernel
from tests.lab.failures.scene import SITE, Notebook
from tests.lab.failures.terminal import COLUMNS, Job
from tests.lab.troubles.terminal import Screen
from tests.soak.cluster import Cluster

_COPIES = {
    "ssh.key": "id_ed25519",
    "ssh.known_hosts": "known_hosts",
    "mysql.password": "file:mysql.password",
    "mysql.root_password": "file:mysql-root.password",
}


class Desk(ExitStack):
    """Its commands and kernels end when it is closed. `log` has all that they have printed."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        super().__init__()
        self.lab, self.cluster, self.directory = lab, Cluster(lab), directory
        self.log: list[str] = []
        self._kernels: dict[str, Kernel] = {}
        (home := directory / ".home").mkdir(parents=True)
        self._environment = {
            "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]),
            "HOME": str(home),
            "LANG": "C.UTF-8",
            "TERM": "xterm",
            "COLUMNS": str(COLUMNS),
            "NO_COLOR": "1",
        }

    def furnish(self) -> None:
        self.must("runbook init . </dev/null")
        self.copy_secrets()
        self.declare({})

    def copy_secrets(self) -> None:
        files = self.lab.directory
        for file in (files.user_key, files.known_hosts, files.mysql_password, files.mysql_root_password):
            shutil.copy(file, self.directory / "parameters")

    def declare(self, values: Mapping[str, object], file: str = SITE) -> None:
        """Write the lab's parameters with other values, by their dotted names."""
        self.cluster.write_parameters(self.directory / file, {**_COPIES, "marathon.watch_seconds": 3, **values})

    def declare_host(self, name: str, **values: object) -> None:
        """Change the entry of one host in the parameter file."""
        path = self.directory / SITE
        document = yaml.safe_load(path.read_text())
        next(host for host in document["hosts"] if host["name"] == name).update(values)
        path.write_text(yaml.safe_dump(document))

    @property
    def journal(self) -> Path | None:
        """The journal that was written last."""
        journals = self.directory.glob("outputs/**/journal.jsonl")
        return max(journals, key=lambda path: path.stat().st_mtime_ns, default=None)

    def fill_in(self, line: str) -> str:
        """Replace `{node1}` by that node's address, and `{record}` by the newest record."""
        record = self.journal and self.journal.parent.relative_to(self.directory)
        return line.format(record=record, **self.cluster.addresses)

    def start(self, line: str) -> Job:
        return self.enter_context(Job(line, self.directory, self._environment))

    def run(self, what: str | Notebook, *, approves: bool = True, stops: Callable[[], object] = bool) -> Screen:
        """Run a command or a notebook, and interrupt it if `stops` holds. A notebook keeps its kernel."""
        if isinstance(what, Notebook):
            if what.name not in self._kernels:
                path = self.directory / f"notebooks/{what.name}.ipynb"
                self._kernels[what.name] = self.enter_context(Kernel(path, self._environment))
            screen = self._kernels[what.name].run_all(what.values, approves, stops)
        else:
            job = self.start(what)
            if job.watch(stops, approves=approves):
                job.process.sendintr()
            screen = job.finish(approves=approves)
        self.log.append(f"$ {what}\n{screen.text}[{screen.status}]\n")
        return screen

    def run_last_cell(self, notebook: str) -> Screen:
        return self._kernels[notebook].run_last_cell()

    def run_on(self, host: str, command: str) -> Screen:
        output = self.lab.exec(self.lab.node(host), command)
        self.log.append(f"{host}# {command}\n{output.stdout}{output.stderr}[{output.status}]\n")
        return Screen(output.status, output.stdout + output.stderr)

    def must(self, line: str) -> None:
        screen = self.run(self.fill_in(line))
        assert screen.status == 0, f"{line}\n{screen.text}"
