"""Values that pass `--help`, and end a double at its start. Each double names its sources."""

import subprocess
import sys
from pathlib import Path

import pytest

MESOS = ("--ip=127.0.0.1", "--work_dir=work")
REQUIRED = {
    "mesos.master": MESOS,
    "mesos.slave": (*MESOS, "--master=127.0.0.1:1", "--no-systemd_enable_support"),
    "marathon.daemon": ("--master=127.0.0.1:1", "--zk=zk://127.0.0.1:1/marathon"),
}


@pytest.mark.parametrize(
    ("module", "flag", "message"),
    [
        ("mesos.master", "--logging_level=warning", "'warning' is not a valid logging level"),
        ("mesos.master", "--offer_timeout=0secs", "Must be greater than zero"),
        ("mesos.slave", "--logging_level=warning", "'warning' is not a valid logging level"),
        ("mesos.slave", "--gc_disk_headroom=20", "Must be between 0.0 and 1.0"),
        ("mesos.slave", "--registration_backoff_factor=2mins", "Must be less than 1mins"),
        ("marathon.daemon", "--zk_session_timeout=3000000000", "ZooKeeper timeout too large!"),
        ("marathon.daemon", "--default_accepted_resource_roles=web", "will not receive offers: web"),
    ],
)
def test_a_value_passes_the_help_and_ends_the_start(tmp_path: Path, module: str, flag: str, message: str) -> None:
    command = [sys.executable, "-c", f"from rehearsal.doubles.{module} import main; main()", *REQUIRED[module], flag]
    subprocess.run([*command, "--help"], capture_output=True, check=True)
    start = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=30, check=False)
    assert start.returncode == 1
    assert message in start.stderr
