"""The benchmarks that need the lab run, at a tiny size and without Ansible, which only `make bench` installs."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks import backup_database, distance, images, rollout, status
from rehearsal import Lab
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="guides")

ALONE = ["--rounds", "1", "--no-ansible", "--no-save"]


def test_images(lab: Lab, ask: Ask, operate: Operate) -> None:
    """In a process of its own: its `tc` is for the lab, and is no part of the scripts that must suit CentOS 7."""
    if not lab.directory.engine_config.exists():
        pytest.skip("the benchmark limits the bridge of a lab that has an engine of its own")
    command = [sys.executable, "-m", "benchmarks.images", "--megabytes", "2", *ALONE]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "runbook with ssh.relay" in done.stdout
    assert [ask(node, f"docker images -q {images.TAG}") for node in lab.nodes] == [""] * len(lab.nodes)


def test_rollout(
    operate: Operate, site_file: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("RUNBOOK_LAB_SITE", str(site_file))
    rollout.main([*ALONE, "--rtt", "0", "--no-counts"], standalone_mode=False)
    assert "9 chapters, " in capsys.readouterr().out


def test_status(
    operate: Operate, site_file: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("RUNBOOK_LAB_SITE", str(site_file))
    status.main(["--rounds", "1", "--no-save"], standalone_mode=False)
    assert "a host hangs" in capsys.readouterr().out


@pytest.mark.timeout(1200)
def test_entries(operate: Operate, site_file: Path) -> None:
    """In a process of its own, which changes its directory. It fails if any row does."""
    command = [sys.executable, "-m", "benchmarks.entries", "--scale", "0.01", "--no-save"]
    environment = os.environ | {"RUNBOOK_LAB_SITE": str(site_file), "COLUMNS": "200"}
    done = subprocess.run(command, cwd=CHECKOUT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "`cell zookeeper.show_state()`" in done.stdout


def test_a_node_is_reached_through_the_delaying_proxy(lab: Lab) -> None:
    address = lab.nodes[0].address

    def greeting() -> tuple[str, bytes]:
        with socket.create_connection((address, 22), timeout=60) as connection:
            return connection.getsockname()[0], connection.recv(256)[:4]

    assert distance.from_afar(lab, 0.04, greeting) == (address, b"SSH-")  # there, the node's address is a local one


def test_backup_database(operate: Operate, site_file: Path) -> None:
    """In a process of its own, like `test_images`. It fails unless all dumps are equal."""
    command = [sys.executable, "-m", "benchmarks.backup_database", "--megabytes", "2", "--rounds", "1", "--no-save"]
    environment = os.environ | {"RUNBOOK_LAB_SITE": str(site_file), "COLUMNS": "200"}
    done = subprocess.run(command, cwd=CHECKOUT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert backup_database.PLAIN in done.stdout
