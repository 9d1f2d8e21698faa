"""Play all scenes side by side with a `runbook` program, and ask each entry for its verdict."""

import json
import os
import re
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

from rehearsal import Lab
from tests.lab.endings.scenes import Scene
from tests.support.lab.chapters import changed

NODE = "node3"
IMAGE = "lab/userland:1"


@dataclass
class Play:
    lab: Lab
    scenes: list[Scene]
    program: Path
    directory: Path

    def find_wrong_entries(self):
        """Return for each scene the entries whose verdict differs from the observer's."""
        self._runbook("init", self.directory / "work", cwd=self.directory)
        try:
            applies = {scene: self._start(scene) for scene in self.scenes}
            for scene in (scene for scene in self.scenes if scene.replaced):
                content = "first" if scene.replaced == "the same" else "second"
                self._on_node(f"cd {scene.home}; echo {content} > new; mv new conf")
            for scene in (scene for scene in self.scenes if scene.end):
                self._on_node(
                    f"timeout 150 sh -c 'until [ $(wc -l < {scene.home}/log/starts) -gt 4 ]; do sleep 1; done'"
                )
            printed = {"status": self._runbook("status", self._site), "daily check": self._operate("cluster_check")}
            return {scene: self._judge(scene, applies[scene], printed) for scene in self.scenes}
        finally:
            self._clean_up()

    def _judge(self, scene, applied, printed):
        starts, present = (self._on_node(f"cat {scene.home}/{name}").split() for name in ("log/starts", "conf"))
        dies, is_outdated = len(starts) > 4, starts[-1:] != present
        assert dies == bool(scene.end), (scene, starts)
        agrees = {"apply": (applied != 0) == dies, "verify": (self._run(scene, "verify") != 0) == (dies or is_outdated)}
        if scene.kind == "app":
            investigated = self._operate("investigate", "-p", f"app=/{scene.name}")
            agrees["investigate"] = (investigated.returncode != 0) == dies
            agrees["status"] = _names(printed["status"], scene) == dies
            agrees["daily check"] = _names(printed["daily check"], scene) == (dies or is_outdated)
        return [entry for entry, is_right in agrees.items() if not is_right]

    def _start(self, scene):
        """Declare and apply a scene's owner, and return the exit status. It stays, even if the apply fails."""
        home, name, words = scene.home, scene.name, ("sh", "-c", scene.command)
        self._on_node(f"mkdir -p {home}/log; echo first > {home}/conf; cat > {home}/run <<'.'\n{scene.command}\n.\n")
        if scene.kind == "app":
            return self._run(scene, "apply")
        volumes = {f"{home}/{part}": f"{home}/{part}" for part in ("conf", "log")}
        if scene.kind == "service":
            unit = f"[Unit]\nStartLimitInterval=0\n[Service]\nExecStart=/bin/sh {home}/run\nRestart=always\n"
            self._on_node(
                f"printf %s {shlex.quote(unit)} > /etc/systemd/system/{name}.service; systemctl daemon-reload"
            )
            step = f"Service({name!r}, enabled=None, restart_if_newer=('{home}/conf',))"
        else:
            step = f"Container({name!r}, {IMAGE!r}, {volumes=}, command={words})"
        self._write_notebook(scene, f"from runbook import Container, Service\nrun.apply([{step}], hosts={NODE!r})")
        return self._run(scene, "apply")

    def _write_notebook(self, scene, code):
        self._runbook("new", "notebook", "scene" + "x" * scene.number)
        (path,) = (self.directory / "work/notebooks").glob(f"*_scene{'x' * scene.number}.ipynb")
        notebook = json.loads(path.read_text())
        notebook["cells"][-2]["source"] = code
        path.unlink()
        path.with_name(f"{scene.number}_scene.ipynb").write_text(json.dumps(notebook))

    def _run(self, scene, mode):
        options = ["--yes"] * (mode == "apply")
        if scene.kind == "app":
            return self._operate("app", "-p", f"app=/{scene.name}", "--mode", mode, *options).returncode
        return self._runbook(mode, self._site, "--chapters", scene.number, *options).returncode

    @property
    def _site(self):
        apps = {scene.name: self._define_app(scene) for scene in self.scenes if scene.kind == "app"}
        return changed(self.lab.site_file, self.directory, apps=apps)

    def _define_app(self, scene):
        paths = [f"{scene.home}/{part}" for part in ("conf", "log")]
        volumes = [{"hostPath": path, "containerPath": path, "mode": "RW"} for path in paths]
        check = {"protocol": "TCP", "intervalSeconds": 2, "timeoutSeconds": 1}
        return {
            "cmd": scene.command,
            "cpus": 0.05,
            "mem": 32,
            "instances": 1,
            "backoffFactor": 1,
            "container": {"type": "DOCKER", "docker": {"image": IMAGE}, "volumes": volumes},
            "constraints": [["hostname", "CLUSTER", self.lab.node(NODE).address]],
            "healthChecks": [check | {"gracePeriodSeconds": 1, "maxConsecutiveFailures": 2}] * scene.has_check,
        }

    def _clean_up(self):
        api = f"http://{self.lab.node(NODE).address}:8080/v2"
        removals = {
            "app": "curl -s -X DELETE '{api}/apps/{name}?force=true'",
            "service": "systemctl stop {name}; rm -f /etc/systemd/system/{name}.service; systemctl daemon-reload",
            "container": "docker rm -f {name}",
        }
        self._on_node("\n".join(removals[scene.kind].format(api=api, name=scene.name) for scene in self.scenes))
        self._on_node(f"timeout 60 sh -c 'until curl -s {api}/deployments | grep -qx \"\\[ *\\]\"; do sleep 1; done'")
        self._on_node("docker ps -aq -f status=exited -f name=mesos- | xargs -r docker rm")  # a slave's start is slow
        self._on_node("rm -rf /srv/scene-* /var/lib/runbook/added /var/lib/runbook/loaded/scene-*")

    def _on_node(self, script):
        return self.lab.exec(self.lab.node(NODE), script).stdout

    def _operate(self, name, *options):
        return self._runbook("operate", name, self._site, *options)

    def _runbook(self, *words, cwd=None):
        done = subprocess.run(
            [self.program, *map(str, words)],
            cwd=cwd or self.directory / "work",
            env={**os.environ, "COLUMNS": "2000"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        print(f"$ runbook {' '.join(map(str, words))}\n{done.stdout}[{done.returncode}]", flush=True)
        assert done.returncode != 2
        return done


def _names(done, scene):
    """Return whether a command has named the app of a scene, other than by its data."""
    lines = (line for line in done.stdout.splitlines() if "backup" not in line)
    return any(re.search(rf"(?<!/srv)/{scene.name}\b", line) for line in lines)
