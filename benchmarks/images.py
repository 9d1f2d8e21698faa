"""Load one large image on all nodes of the lab over a limited uplink: `python -m benchmarks.images`.

Compares uploads by the runbook, its relay (`ssh.relay`), and `copy` with `docker load` by Ansible. Needs root, and a
lab with an engine of its own. Installs Docker on nodes that lack it. See README.md in this directory.
"""

import io
import json
import os
import subprocess
import tarfile
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

import click
import yaml

from benchmarks import lab, report
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from benchmarks.tools import all_tools
from rehearsal.directory import site_file
from runbook._util.hashing import file_sha256, sha256
from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts
from runbook.engine.modes import Mode
from runbook.errors import RunbookError
from runbook.services.docker import steps
from runbook.site import Site
from runbook.steps.images import Image, archived_id

TAG = "benchmark/random:1"
COPY = "/var/tmp/benchmark-image.tar"
LAN = 1000
"""Mbit/s that each node can send."""


def _tar(members: Mapping[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def random_image(path: Path, megabytes: int) -> Image:
    """Write the archive of an image with one layer of random bytes to `path`, and return the step that loads it."""
    layer = _tar({"data": os.urandom(megabytes * 10**6)})
    config = {"os": "linux", "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer)}"]}}
    manifest = [{"Config": "config.json", "RepoTags": [TAG], "Layers": ["layer.tar"]}]
    documents = {"config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    path.write_bytes(_tar({"layer.tar": layer, **documents}))
    return Image(TAG, path, file_sha256(path))


def _on_nodes(hosts: Hosts, script: str) -> None:
    for host, output in hosts.run(script, deadline=300).items():
        if not output.ok:
            raise BenchmarkError(f"{host}: `{script}` failed: {output.error or output.stderr}")


@contextmanager
def limited(hosts: Hosts, uplink: int) -> Iterator[Callable[[], int]]:
    """Limit what this machine sends to the nodes to `uplink` Mbit/s, and each node to LAN (tc-tbf(8)).

    Yields a function that returns the bytes that this machine has sent to the nodes.
    """
    (route,) = json.loads(subprocess.check_output(["ip", "-j", "route", "get", hosts.members[0].address]))
    bridge = route["dev"]
    if not bridge.startswith("br-"):
        raise BenchmarkError("the lab's network is not on this machine: run `make lab`")
    limit = "tc qdisc replace dev {} root tbf rate {}mbit burst 1mb latency 100ms"
    with ExitStack() as stack:
        subprocess.run(limit.format(bridge, uplink).split(), check=True)
        stack.callback(subprocess.run, ["tc", "qdisc", "del", "dev", bridge, "root"], check=True)
        stack.callback(hosts.run, "tc qdisc del dev eth0 root")
        _on_nodes(hosts, limit.format("eth0", LAN))
        yield lambda: int(Path(f"/sys/class/net/{bridge}/statistics/tx_bytes").read_text())


def by_runbook(image: Image, relay: bool) -> None:
    """Load the image as section 5.3 does."""
    parameters = yaml.safe_load(site_file().read_text())
    parameters["ssh"]["relay"] = relay
    with Hosts.of(Site.parse(yaml.safe_dump(parameters), site_file()), mode=Mode.APPLY) as hosts:
        hosts.apply([image], deadline=UPLOAD_DEADLINE)


def by_ansible(image: Image, rivals: Path) -> None:
    """Copy the archive to every node, load it, and remove it."""
    tasks = [
        {"ansible.builtin.copy": {"src": str(image.file), "dest": COPY}},
        {"ansible.builtin.shell": f"docker load -i {COPY} && rm {COPY}"},
    ]
    lab.play(rivals, lab.site(), tasks, {})


def _compare(hosts: Hosts, image: Image, rivals: Path | None, uplink: int, rounds: int) -> list[Sheet]:
    """Return the seconds and the traffic of each tool. Without `rivals`, Ansible is left out."""
    tools = {
        "runbook with ssh.relay": lambda: by_runbook(image, relay=True),
        "runbook": lambda: by_runbook(image, relay=False),
    }
    if rivals:
        tools["Ansible"] = lambda: by_ansible(image, rivals)
    check = f"[ \"$(docker inspect -f '{{{{.Id}}}}' {TAG})\" = {archived_id(image.file, TAG)} ]"
    seconds, traffic = defaultdict(list), {}
    with limited(hosts, uplink) as sent:
        for title, load in [*tools.items()] * rounds:
            os.sync()
            before, started = sent(), time.monotonic()
            load()
            seconds[title].append(time.monotonic() - started)
            traffic[title] = f"{(sent() - before) / 1e6:.0f}"
            _on_nodes(hosts, f"{check} && docker rmi {TAG}")
    title = f"{image.file.stat().st_size / 1e6:.0f} MB to {len(hosts)} nodes, uplink {uplink} Mbit/s"
    return [report.times(title, seconds), Sheet("Sent over the uplink", ("tool", "MB"), [*traffic.items()])]


@click.command()
@click.option("--megabytes", type=click.IntRange(min=1), default=500, show_default=True)
@click.option("--uplink", type=click.IntRange(min=1), default=1000, show_default=True, help="Mbit/s.")
@click.option("--rounds", type=click.IntRange(min=1), default=1, show_default=True)
@report.ANSIBLE
@report.RIVALS
@report.SAVE
def main(megabytes: int, uplink: int, rounds: int, ansible: bool, rivals: Path, save: bool) -> None:
    """Measure how long it takes until every node has an image, and how much this machine sends."""
    try:
        versions = all_tools(rivals)["ansible"].versions() if ansible else {}
        with Hosts.of(lab.site(), mode=Mode.APPLY) as hosts, tempfile.TemporaryDirectory() as directory:
            hosts.apply([steps.install(hosts.site), steps.service(hosts.site)], deadline=UPLOAD_DEADLINE)
            image = random_image(Path(directory) / "random.tar", megabytes)
            sheets = _compare(hosts, image, rivals if ansible else None, uplink, rounds)
    except (BenchmarkError, RunbookError) as error:
        raise click.ClickException(str(error)) from error
    report.publish(f"images-{uplink}mbit", f"An image to all nodes, at {uplink} Mbit/s", versions, sheets, save=save)


if __name__ == "__main__":
    main()
