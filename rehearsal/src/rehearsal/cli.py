"""`runbook lab`: the lab on the command line."""

from __future__ import annotations

import os
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.console import Console
from rich.table import Column, Table

from rehearsal import layouts, profile
from rehearsal.directory import LIMIT
from rehearsal.errors import LabError

if TYPE_CHECKING:  # loads Docker's client
    from rehearsal import cluster
    from rehearsal.engine import Progress


@click.group()
def lab() -> None:
    """Run a lab of Linux nodes on this machine, for rehearsals."""


@lab.command()
@click.option(
    "--nodes",
    type=click.IntRange(1, LIMIT),
    default=3,
    show_default=True,
    help="Number of nodes. Further nodes are removed.",
)
@click.option(
    "--packages",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory of real programs that replace the lab's own: RPMs, zookeeper-*.tar.gz, java.tar.gz, bash, "
    "system-*.tar.gz, and the images mysql.tar.gz, registry.tar.gz and registry_web.tar.gz.  "
    "[default: RUNBOOK_LAB_PACKAGES]",
)
@click.option(
    "--profile",
    type=click.Choice(profile.NAMES),
    help="System that the nodes imitate over SSH: commands, sshd, sudo and sh of CentOS 7, or plain Debian. Nodes with "
    "another profile are recreated.  "
    f"[default: RUNBOOK_LAB_PROFILE, else {profile.DEFAULT}]",
)
@click.option(
    "--shell",
    "bash",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Bash binary, for instance a 4.2, to install as /bin/sh on the nodes.  [default: RUNBOOK_LAB_SHELL]",
)
@click.option(
    "--releases",
    type=click.Choice(["document", "later"]),
    help="Packages in the repository: Mesos 0.28.0 and Marathon 1.1.1, or Apache's RPM of Mesos 1.11.0 and Marathon "
    "1.8.222. Choose before the first rollout.  [default: RUNBOOK_LAB_RELEASES, else document]",
)
@click.option(
    "--layout",
    type=click.Choice(list(layouts.LAYOUTS)),
    help="Set up a running cluster as another tool would, to rehearse `runbook adopt`. Unless all nodes have this "
    "layout, they are recreated and lose their data.",
)
def up(
    nodes: int, packages: Path | None, profile: str | None, bash: Path | None, releases: str | None, layout: str | None
) -> None:
    """Start or repair the lab. Nodes that are in order are left alone."""
    from rehearsal import cluster
    from rehearsal.layouts.installer import lay_out

    if layout and nodes < layouts.NODES:
        raise click.UsageError(f"--layout needs --nodes {layouts.NODES} or more")
    if layout and (releases or os.environ.get("RUNBOOK_LAB_RELEASES")) == "later":
        raise click.UsageError("--layout needs --releases document: the later packages have other start scripts")
    if layout and not layouts.LAYOUTS[layout].takes_programs and (packages or os.environ.get("RUNBOOK_LAB_PACKAGES")):
        raise click.UsageError(f"--layout {layout} runs only the lab's own programs: leave out --packages")
    console = Console()
    began = time.monotonic()
    with _progress(console) as progress, cluster.up(nodes, packages, progress, profile, bash, releases) as running:
        if layout:
            lay_out(running, layouts.LAYOUTS[layout], progress)
        console.print(_table(running))
        seconds = time.monotonic() - began
        if layout:
            console.print(f"The nodes have the layout {layout} ({seconds:.0f} s). Write their parameters with:")
            access = ["--key", str(running.directory.user_key), "--known-hosts", str(running.directory.known_hosts)]
            console.print(
                shlex.join(["runbook", "adopt", running.nodes[0].address, *access]), soft_wrap=True, markup=False
            )
        else:
            console.print(f"The parameters are in {running.site_file} ({seconds:.0f} s).", soft_wrap=True)


@lab.command()
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="Also remove images, packages, keys and parameter file, and stop the engine of the lab.",
)
def down(everything: bool) -> None:
    """Stop and remove the nodes and their data."""
    from rehearsal import cluster

    console = Console()
    with _progress(console) as progress:
        count = cluster.down(everything=everything, progress=progress)
    console.print(f"{count} node{'' if count == 1 else 's'} removed." if count else "There were no nodes.")


@lab.command()
def status() -> None:
    """Show address, state and SSH reachability of each node, and whether each program is real or a double."""
    from rehearsal import stack

    console = Console()
    with _attached() as running:
        console.print(_table(running))
        programs = stack.load(running.directory)
    if programs:
        table = Table("system", "program", Column("origin", overflow="fold"), show_edge=False)
        for program in programs:
            table.add_row(program.system, program.kind, program.origin)
        console.print("", table)


@lab.command()
@click.argument("node")
@click.argument("command", nargs=-1)
def shell(node: str, command: tuple[str, ...]) -> None:
    """Open a shell on NODE over SSH, or run COMMAND there."""
    with _attached() as running:
        address = running.node(node).address
        directory = running.directory
    program = shutil.which("ssh")
    if program is None:
        raise LabError("there is no ssh on this machine", "install openssh-client")
    options = {
        "IdentityFile": directory.user_key,
        "IdentitiesOnly": "yes",
        "UserKnownHostsFile": directory.known_hosts,
        "GlobalKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "yes",
    }
    arguments = [argument for name, value in options.items() for argument in ("-o", f"{name}={value}")]
    os.execv(program, ["ssh", *arguments, f"root@{address}", *command])


@lab.command()
@click.argument("node")
def kill(node: str) -> None:
    """End NODE at once, like a power failure. It keeps its data, and `runbook lab up` starts it again."""
    with _attached() as running:
        running.kill(running.node(node))
    click.echo(f"{node} is off.")


@contextmanager
def _attached() -> Iterator[cluster.Lab]:
    from rehearsal import cluster

    running = cluster.attach()
    if running is None:
        raise LabError("the lab is down", "run `runbook lab up`")
    with running:
        yield running


@contextmanager
def _progress(console: Console) -> Iterator[Progress]:
    """Show the current stage: on one line in a terminal, else as one line per stage."""
    began = time.monotonic()
    if console.is_terminal:
        with console.status("looking for a Docker engine") as line:
            yield lambda stage: line.update(f"{stage} ({time.monotonic() - began:.0f} s)")
        return
    last = ""

    def show(stage: str) -> None:
        nonlocal last
        heading = stage.partition(":")[0]
        if heading != last:
            last = heading
            console.print(f"{time.monotonic() - began:5.1f} s  {heading}")

    yield show


def _table(running: cluster.Lab) -> Table:
    from rehearsal import cluster
    from rehearsal.layouts.installer import layout_of

    table = Table(show_edge=False, caption=f"engine {running.engine.address}", caption_justify="left")
    for heading in ("node", "address", "state", "ssh", "uptime", "profile", "image"):
        table.add_column(heading, no_wrap=heading != "profile", overflow="fold")
    for state in cluster.status(running):
        image = state.image.partition(":")[2] + ("" if state.current else " (outdated)")
        ssh = "answers" if state.ssh else "no answer"
        uptime = _uptime(state.started)
        layout = layout_of(running, state.node) if state.ssh else None
        system = "debian" if layout and layout.dpkg else str(state.profile)
        table.add_row(state.node.name, state.node.address, state.state, ssh, uptime, system, image)
    return table


def _uptime(started: str) -> str:
    """Return the time since `started` (ISO 8601, UTC), or `-` if `started` is empty."""
    if not started:
        return "-"
    since = datetime.fromisoformat(started[:19]).replace(tzinfo=UTC)
    return str(timedelta(seconds=max(0, int((datetime.now(UTC) - since).total_seconds()))))
