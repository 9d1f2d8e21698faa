"""Settings of daemon.json that a restart of Docker would activate, and paths that every user may write to."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from local_host import encoded

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change
from runbook.services.docker.settings import DaemonSettings, SettingsInUse
from runbook.steps.permissions import ClosedToOthers

RESTART = Change("restart", actions=("restart",))


def state(settings: object, command: str = "/usr/bin/dockerd", root: str = "/var/lib/docker", **uses: str) -> str:
    reported = {"Logging_Driver": "json-file", "Storage_Driver": "overlay2", "Docker_Root_Dir": "/var/lib/docker"}
    reported |= {"Cgroup_Driver": "cgroupfs", "Live_Restore_Enabled": "false", **uses}
    lines = [f"daemon_json={encoded(settings if isinstance(settings, str) else json.dumps(settings))}"]
    lines += [f"daemon_root={root}", f"daemon_command={encoded(command.replace(' ', chr(0)))}"]
    return "\n".join([*lines, *(f"daemon_uses={name.replace('_', ' ')}={value}" for name, value in reported.items())])


@pytest.mark.parametrize(
    ("output", "waiting"),
    [
        (state({"log-driver": "journald"}), "log-driver journald (in use: json-file)"),
        (state({}, Logging_Driver="journald"), "log-driver json-file (in use: journald)"),
        (state({"live-restore": True}), "live-restore true (in use: false)"),
        (state({"exec-opts": ["native.cgroupdriver=systemd"]}), "native.cgroupdriver systemd (in use: cgroupfs)"),
        (state({"log-driver": "json-file", "insecure-registries": ["a:1"]}), ""),
        (state(""), ""),
        (state({}, "/usr/bin/dockerd --log-driver=journald", Logging_Driver="journald"), ""),
        (state({}, "/usr/bin/docker daemon -g /srv", Docker_Root_Dir="/srv"), ""),
        (state({}, "/bin/sh -c start", Logging_Driver="journald"), ""),
        (state({}, Docker_Root_Dir="/var/lib/docker/1000.1000"), ""),
        (state({"log-driver": "journald"}, "/usr/bin/dockerd --config-file=/etc/other.json"), ""),
    ],
)
def test_waiting_setting_is_named_and_kept(output: str, waiting: str) -> None:
    change, restart = SettingsInUse().plan(output), DaemonSettings.read(output).activated_by(RESTART)
    if not waiting:
        assert (change, restart) == (None, RESTART)
        return
    assert change is not None
    assert (change.kept, waiting in change.summary) == (True, True)
    assert (restart.gate, waiting in restart.consequence) == ("activate-foreign-flags", True)


@pytest.mark.parametrize("output", [state({"storage-driver": "devicemapper"}), state({"graph": "/Data"}, root="/Data")])
def test_restart_onto_another_storage_is_refused(output: str) -> None:
    with pytest.raises(StepFailed, match="no longer finds its images and containers"):
        DaemonSettings.read(output).activated_by(RESTART)


def test_other_settings_are_named_without_their_values() -> None:
    restart = DaemonSettings.read(state({"log-opts": {"splunk-token": "s3cret"}, "dns": []})).activated_by(RESTART)
    assert "also sets dns, log-opts" in restart.diff
    assert "s3cret" not in restart.diff


def test_docker_is_not_restarted_onto_an_invalid_file() -> None:
    output = state('{\n"debug": true,\n"dns" []}')
    change = SettingsInUse().plan(output)
    assert change is not None
    assert "daemon.json line 3 is not valid JSON" in change.summary
    with pytest.raises(StepFailed, match="Docker would not start again"):
        DaemonSettings.read(output).activated_by(RESTART)


def test_hint_closes_a_directory_to_others(tmp_path: Path) -> None:
    step = ClosedToOthers("data", (str(tmp_path), str(tmp_path / "absent")))

    def plan() -> Change | None:
        return step.plan(subprocess.run(["sh", "-c", step.probe()], capture_output=True, text=True, check=True).stdout)

    tmp_path.chmod(0o777)
    change = plan()
    assert change is not None
    assert (change.kept, f"write to {tmp_path}:" in change.summary, "chmod o-w" in change.summary) == (True,) * 3
    tmp_path.chmod(0o775)
    assert plan() is None
