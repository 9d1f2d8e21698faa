"""The Docker containerizer: images, and containers named `mesos-<slave id>.<container id>`."""

import json
import subprocess
from collections.abc import Mapping

from ..common.http import Json
from .flags import Flags
from .tasks import Task

PREFIX = "mesos-"
LEAST_SHARES = 2
LEAST_MEMORY = 4 * 2**20  # bytes


class DockerError(Exception):
    """A docker command that failed. The message becomes part of the task's status."""


class Docker:
    """The docker command of a slave (`--docker`, `--docker_socket`)."""

    def __init__(self, flags: Flags) -> None:
        self.command = [flags["docker"], "-H", f"unix://{flags['docker_socket']}"]
        self.mapped_sandbox = flags["sandbox_directory"]

    def run(self, *words: str, seconds: float | None = None) -> str:
        """Run a docker command and return its output. Raises DockerError, and TimeoutExpired after `seconds`."""
        argv = [*self.command, *words]
        shown = " ".join(argv)
        try:
            done = subprocess.run(
                argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False
            )
        except OSError as error:
            raise DockerError(f"Failed to run '{shown}': {error}") from error
        if done.returncode:
            outcome = f"exit status = exited with status {done.returncode} stderr = {done.stderr}"
            raise DockerError(f"Failed to '{shown}': {outcome}")
        return done.stdout

    def check_version(self) -> None:
        """Raise DockerError unless `docker --version` prints a plain version, which Mesos insists on."""
        version = self.run("--version").removeprefix("Docker version ").partition(",")[0].strip()
        for component in version.split("."):
            if not component.isdigit():
                raise DockerError(f"Failed to parse docker version: Invalid version component {component}")

    def provide(self, image: str, force: bool, seconds: float) -> None:
        """Pull an image if it is missing or `force` is set. Each docker command may take `seconds`."""
        image = image if ":" in image.rpartition("/")[2] or "@" in image else f"{image}:latest"
        if not force:
            try:
                self.run("inspect", image, seconds=seconds)
            except DockerError:
                pass  # missing
            else:
                return
        self.run("pull", image, seconds=seconds)

    def run_command(self, name: str, task: Task, sandbox: str, environment: Mapping[str, str]) -> list[str]:
        """Return the `docker run` that runs a task in the foreground."""
        info = task.info
        docker = info["container"]["docker"]
        command = info.get("command", {})
        network = docker.get("network", "HOST").lower()
        argv = [*self.command, "run", "--cpu-shares", str(max(LEAST_SHARES, int(1024 * task.resources.get("cpus"))))]
        argv += ["--memory", str(max(LEAST_MEMORY, int(task.resources.get("mem") * 2**20)))]
        if docker.get("privileged"):
            argv.append("--privileged")
        for key, value in environment.items():
            argv += ["-e", f"{key}={value}"]
        for volume in info["container"].get("volumes", []):
            argv += ["-v", _volume(volume, sandbox)]
        argv += ["-v", f"{sandbox}:{self.mapped_sandbox}", "--net", network]
        for mapping in docker.get("port_mappings", []):
            protocol = mapping.get("protocol", "tcp").lower()
            argv += ["-p", f"{mapping['host_port']}:{mapping['container_port']}/{protocol}"]
        for parameter in docker.get("parameters", []):
            argv.append(f"--{parameter['key']}={parameter['value']}")
        if "hostname" in info["container"]:
            argv += ["--hostname", info["container"]["hostname"]]
        shell = command.get("shell", True) and "value" in command
        if shell:
            argv += ["--entrypoint", "/bin/sh"]
        argv += ["--name", name, docker["image"]]
        if shell:
            return [*argv, "-c", command["value"]]
        return [*argv, *([command["value"]] if "value" in command else []), *command.get("arguments", [])]

    def inspect_running(self, name: str) -> tuple[str, str | None] | None:
        """Return the output of `docker inspect` for a container, and its IP address on the bridge, if it has one.

        Returns None if the container is not running.
        """
        try:
            output = self.run("inspect", name)
        except DockerError:
            return None
        container = json.loads(output)[0]
        if not container["State"]["Running"]:
            return None
        return output, container["NetworkSettings"].get("IPAddress") or None

    def pid(self, name: str) -> int | None:
        """Return the first process of a container; None if it is not running."""
        running = self.inspect_running(name)
        return json.loads(running[0])[0]["State"].get("Pid") if running else None

    def containers(self) -> list[str]:
        """Return the names of all containers that a slave created, running or not."""
        return self.run("ps", "-a", "--filter", f"name=^/?{PREFIX}", "--format", "{{.Names}}").split()

    def remove(self, name: str) -> None:
        self.run("rm", "-f", "-v", name)


def _volume(volume: Json, sandbox: str) -> str:
    mode = volume.get("mode", "RW").lower()
    if "host_path" not in volume:
        return f"{volume['container_path']}:{mode}"
    host = volume["host_path"]
    if not host.startswith("/"):
        host = f"{sandbox}/{host}"
    return f"{host}:{volume['container_path']}:{mode}"
