"""The script that starts the former container again, with a double of `docker`."""

import subprocess
from pathlib import Path

import pytest

from runbook.engine.restartable import DaemonReading
from runbook.steps.container_rollback import return_of
from tests.support.hosts.local import write_program

BUSY_DOCKER = """\
case "$*" in
  (*.Name*) echo /registry-old;;
  (*.Id*) echo new;;
  ("rm -f new") echo 'Device is Busy' >&2; exit 1;;
  ("inspect --type container new") exit "$IS_GONE";;
  ("start old") touch "$STARTED";;
esac"""


@pytest.mark.parametrize("is_gone", [True, False])
def test_a_failed_removal_counts_only_if_the_container_remains(is_gone: bool, tmp_path: Path) -> None:
    write_program(tmp_path, "docker", BUSY_DOCKER)
    former = DaemonReading("old", (), details={"name": "registry", "restart": "always"})
    started = tmp_path / "started"
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "IS_GONE": str(int(is_gone)), "STARTED": str(started)}
    ended = subprocess.run(
        ["sh"], input=return_of(former, "registry").payload.shell.encode(), env=environment, check=False
    )
    assert (ended.returncode == 0, started.exists()) == (is_gone, is_gone)
