"""The operator's machine: a container of the nodes' image on the lab's network, with its own systemd and files.

It sees this checkout, its environment and some programs read-only, and nothing else of this machine.
"""

import json
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from docker.errors import NotFound
from docker.models.containers import Container

from rehearsal import Lab, engine
from rehearsal.waiting import until
from runbook.site import Site
from tests.support import guide
from tests.support.lab.asking import wait_for
from tests.support.paths import CHECKOUT
from tests.support.programs import conda_forge

from . import mysql57

GUIDE = "nightly-backups"
HOME = "/root/cluster"
"""The working directory."""
_NOTIFY = '#!/bin/sh\ncp "$1/record.json" /root/told/.new.$$ && mv /root/told/.new.$$ "/root/told/$(date +%s%N)"\n'
_LONGEST = 900
"""Seconds in which a unit must end."""


@dataclass(frozen=True)
class Workstation:
    """`name`: that of the site, which the guides call `mine`."""

    lab: Lab
    container: Container
    name: str

    def run(self, script: str, status: int = 0) -> str:
        """Run a script in the working directory, and return its output. pytest shows both after a failure."""
        execute = engine.enter if self.lab.engine.ours else engine.execute
        start = f"exec 2>&1; PATH={Path(sys.executable).parent}:/opt/mysql/bin:/opt/rclone/bin:$PATH"
        start += f"; mkdir -p {HOME}; cd {HOME}"
        done = execute(self.container, ["bash", "-eo", "pipefail", "-c", f"{start}\n{script}"])
        print(f"$ {script}\n{done.stdout}")
        assert done.status == status, f"{script}\n{done.stdout}"
        return done.stdout

    def follow(self, page: str, heading: str) -> str:
        """Run the sh blocks below a heading in one shell."""
        return self.run("".join(guide.blocks(page, heading)).replace("runbook-mine-", f"runbook-{self.name}-"))

    def put(self, files: Mapping[str, str], mode: int = 0o600) -> None:
        """Write files in the container, and create their directories."""
        # `put_archive` ignores `NonRecursive` (see `started`), so repeated calls reach the kernel's limit on mounts.
        for path, text in files.items():
            script = f'printf %s "$TEXT" | install -D -m {mode:o} /dev/stdin "$1"'
            written = self.container.exec_run(["sh", "-c", script, "sh", path], environment={"TEXT": text})
            assert written.exit_code == 0, written.output

    def take_over(self, site_file: Path) -> None:
        """Create the working directory with these parameters as `mine.yml`, and add backups as in the guide."""
        site, data = Site.load(site_file), yaml.safe_load(site_file.read_text())
        self.run(f"runbook init . --hosts {site.hosts[0].address} --name mine --ssh-config none; mkdir /root/told")
        data["ssh"] |= {"key": "~/.ssh/id_ed25519", "known_hosts": "~/.ssh/known_hosts"}
        data["notify"] = "/usr/local/bin/notify"
        self.follow(GUIDE, "Add backups to a parameter file")
        for name in ("password", "root_password"):
            file = f"mine.secrets/RUNBOOK_MYSQL_{name.upper()}"
            data["mysql"][name] = f"file:{file}"
            self.put({f"{HOME}/parameters/{file}": getattr(site.mysql, name).resolve().reveal()})
        (stated,) = guide.blocks(GUIDE, "Add backups to a parameter file", "yaml")
        self.put({f"{HOME}/parameters/mine.yml": yaml.safe_dump(data) + stated})

    def new_notices(self) -> list[dict[str, Any]]:
        """Return and forget the `record.json` of each notification since the last call, the oldest first."""
        execute = engine.enter if self.lab.engine.ours else engine.execute
        script = 'for file in /root/told/*; do [ -f "$file" ] && cat "$file" && printf "\\0" && rm "$file"; done'
        return [json.loads(text) for text in execute(self.container, ["sh", "-c", script]).stdout.split("\0")[:-1]]

    def elapse(self, *jobs: str) -> dict[str, str]:
        """Let the timers of these jobs elapse in this order, and return each service's result once all have ended."""
        units = {job: f"runbook-{self.name}-{job}" for job in jobs}
        before = {job: self._shown(f"{unit}.service")["ExecMainExitTimestampMonotonic"] for job, unit in units.items()}
        for unit in units.values():
            now = "[Timer]\nOnCalendar=\nOnActiveSec=1\nAccuracySec=1\n"
            self.put({f"/etc/systemd/system/{unit}.timer.d/now.conf": now}, 0o644)
        self.run("systemctl daemon-reload")
        for unit in units.values():
            last = self._shown(f"{unit}.timer")["LastTriggerUSecMonotonic"]
            self.run(f"systemctl start {unit}.timer")
            wait_for(lambda: self._shown(f"{unit}.timer")["LastTriggerUSecMonotonic"] != last)  # noqa: B023

        def result(job: str) -> str | None:
            shown = self._shown(f"{units[job]}.service")
            has_ended = shown["ActiveState"] in ("inactive", "failed")
            return shown["Result"] if has_ended and shown["ExecMainExitTimestampMonotonic"] != before[job] else None

        until(lambda: all(map(result, jobs)), seconds=_LONGEST, pause=1)
        results = {job: str(result(job)) for job in jobs}
        for unit in units.values():
            self.run(f"systemctl stop {unit}.timer; journalctl --sync; journalctl -q -o cat -n 25 -u {unit}")
        return results

    def _shown(self, unit: str) -> dict[str, str]:
        lines = engine.execute(self.container, ["systemctl", "show", unit]).stdout.splitlines()
        return dict(line.split("=", 1) for line in lines)


@contextmanager
def started(lab: Lab) -> Iterator[Workstation]:
    """Boot a new machine that has the operator's SSH login, and destroy it with all its files afterwards."""
    client, site = lab.engine.client, Site.load(lab.site_file)
    name = f"runbook-lab-{lab.directory.id}-workstation"
    with suppress(NotFound):  # what a killed test has left
        client.containers.get(name).remove(force=True, v=True)
    node = client.containers.get(lab.nodes[0].container).attrs
    like_a_node = ("CapAdd", "SecurityOpt", "Tmpfs", "CgroupnsMode", "MaskedPaths", "ReadonlyPaths", "NetworkMode")
    # The checkout can hold the engine's own mounts. Recursive binds multiply them until the kernel allows no more.
    bind = {"Type": "bind", "ReadOnly": True, "BindOptions": {"NonRecursive": True}}
    mounts = [bind | {"Source": str(source), "Target": target} for target, source in _mounts().items()]
    config = {key: node["HostConfig"][key] for key in like_a_node} | {"Mounts": mounts, "AutoRemove": True}
    created = client.api.create_container(node["Image"], name=name, hostname="workstation", host_config=config)
    container = client.containers.get(created["Id"])
    try:
        container.start()
        container.reload()
        workstation = Workstation(lab, container, site.name)
        booted = ("running\n", "degraded\n")
        wait_for(lambda: engine.execute(container, ["systemctl", "is-system-running"]).stdout in booted)
        workstation.run("systemd-run --quiet --on-active=1h systemctl exit")  # or a killed test would block `lab down`
        login = {"/root/.ssh/id_ed25519": site.ssh.key, "/root/.ssh/known_hosts": site.ssh.known_hosts}
        workstation.put({path: source.read_text() for path, source in login.items()})
        workstation.put({"/usr/local/bin/notify": _NOTIFY}, 0o755)
        yield workstation
    finally:
        container.remove(force=True, v=True)


def _mounts() -> dict[str, object]:
    """Return the paths of this machine by their places in the container."""
    own = {str(CHECKOUT), sys.prefix, sys.base_prefix} - {"/usr"}
    keygen = shutil.which("age-keygen")
    assert keygen, "install the package age"
    return {
        **{path: path for path in own},
        "/usr/local/bin/age-keygen": keygen,
        "/opt/mysql": mysql57.programs().parent,
        "/opt/rclone": conda_forge.programs("rclone", "rclone").parent,
    }
