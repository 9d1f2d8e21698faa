"""Play a scene with a `runbook` program, and judge each marker."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.lab.markers.owners import NAME, Owner

_LOSS = re.compile(r"(?i)\b(lost|loses|without|not saved|not copied|left behind)\b")
_WORDS = {
    "path": "/srv/marker-path",
    "file": "/srv/marker-file",
    "readonly": "/srv/marker-readonly",
    "named": "marker-named",
    "volume": "/m/volume",
    "layer": "/opt/marker",
}
"""What a line must have to name each kind of place."""
_RESTARTS = {
    "docker-restart": ({"docker": {"settings": {"log-level": "warn"}}}, ("--from", "5.2", "--to", "5.2")),
    "slave-reset": ({"slave": {"attributes": {"marker": "yes"}}}, ("--chapters", "3")),
}
"""The parameters of a host that cause each, and the range that applies them."""


def is_named(plan, kind):
    """Return whether one line of a plan has the owner, the place and a word for its loss."""
    lines = (line for line in plan.splitlines() if NAME in line and _LOSS.search(line))
    return any(_WORDS[kind] in line for line in lines)


@dataclass
class Play:
    """One scene. `site` has only absolute paths."""

    owner: Owner
    program: Path
    site: Path
    directory: Path

    def find_faults(self):
        """Return the kinds whose marker is gone unannounced, and the plan's text."""
        scene = self.owner.scene
        actions = {
            "backup": self._backup,
            "drain": self._drain,
            "deployment": self._deployment,
            "retirement": self._retirement,
            "container-step": self._container_step,
            **dict.fromkeys(_RESTARTS, self._restart),
        }
        with self.owner.planted(lambda: self._run_step("apply", "first", "--yes")):
            plan, kept = actions[scene.action]()
        return [kind for kind in scene.kinds if kind not in kept and not is_named(plan, kind)], plan

    def _runbook(self, *words, statuses=(0,)):
        done = subprocess.run(
            [self.program, *map(str, words)],
            cwd=self.directory / "work" if (self.directory / "work").exists() else self.directory,
            env={**os.environ, "COLUMNS": "2000"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode in statuses, f"{words}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def _enter_workspace(self):
        if not (self.directory / "work").exists():
            self._runbook("init", self.directory / "work")

    def _operate(self, name, *parameters, site=None):
        """Plan an operation, apply it, and return the plan."""
        self._enter_workspace()
        words = ("operate", name, site or self.site, *(word for text in parameters for word in ("-p", text)))
        plan = self._runbook(*words)
        self._runbook(*words, "--mode", "apply", "--yes")
        return plan

    def _write_site(self, change):
        values = yaml.safe_load(self.site.read_text())
        change(values)
        (file := self.directory / "scene.yml").write_text(yaml.safe_dump(values))
        return file

    def _backup(self):
        self._enter_workspace()
        store, target = self.directory / "store", self.directory / "extracted"
        words = ("backup", "make", self.site, "--directory", store, "--unencrypted", "--only", "data")
        plan = self._runbook(*words, "--mode", "plan")
        self._runbook(*words)
        self._runbook("backup", "extract", store, "--only", "data", "--to", target)
        content = b"".join(path.read_bytes() for path in target.rglob("*.tar"))
        return plan, {kind for kind, marker in self.owner.markers.items() if marker.encode() in content}

    def _drain(self):
        hosts = f"hosts={self.owner.node}"
        try:
            plan = self._operate("drain_slaves", hosts)
        finally:
            self._runbook("operate", "return_slaves", self.site, "-p", hosts, "--mode", "apply", "--yes")
        return plan, self.owner.list_readable()

    def _restart(self):
        self._enter_workspace()
        values, scope = _RESTARTS[self.owner.scene.action]
        scope = (*scope, "--hosts", self.owner.node)
        file = self._write_site(
            lambda site: next(host for host in site["hosts"] if host["name"] == self.owner.node).update(values)
        )
        plan = self._runbook("plan", file, *scope)
        try:
            self._runbook("apply", file, *scope, "--yes")
            return plan, self.owner.list_readable()
        finally:
            self._runbook("apply", self.site, *scope, "--yes")

    def _deployment(self):
        file = self._write_site(lambda site: site["apps"].update({NAME: self.owner.definition | {"mem": 33}}))
        return self._operate("app", f"app=/{NAME}", site=file), self.owner.list_readable()

    def _retirement(self):
        return self._operate("app", f"app=/{NAME}", "action=retire"), self.owner.list_readable()

    def _container_step(self):
        plan = self._run_step("plan", "second")
        self._run_step("apply", "second", "--yes")
        return plan, self.owner.list_readable()

    def _run_step(self, command, value, *options):
        """Write a notebook with the owner as a `Container` that has this value of a variable, and run it."""
        self._enter_workspace()
        path = self.directory / "work/notebooks/20_marker.ipynb"
        if not path.exists():
            self._runbook("new", "notebook", "marker")
        owner, notebook = self.owner, json.loads(path.read_text())
        volumes, words = dict(mount.split(":") for mount in owner.mounts), ("sh", "-c", owner.definition["cmd"])
        step = f"Container({NAME!r}, {owner.image!r}, environment={{'V': {value!r}}}, {volumes=}, command={words})"
        notebook["cells"][-2]["source"] = f"from runbook import Container\nrun.apply([{step}], hosts={owner.node!r})"
        path.write_text(json.dumps(notebook))
        return self._runbook(command, self.site, "--chapters", 20, *options)
