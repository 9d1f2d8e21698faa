"""Settings of daemon.json that a restart of Docker would activate, and paths that every user may write to."""

import json
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import FactUnknown
from runbook.hosts.facts.docker import SETTINGS
from runbook.services.docker.restart import with_reported_settings
from runbook.services.docker.settings import DaemonJson, SettingsInUse
from runbook.steps.permissions import ClosedToOthers
from tests.support.models.docker import running_docker, silenced
from tests.support.models.host import ModelHost

RESTART = Change("restart", actions=("restart",))


def state(settings: object, command: str = "/usr/bin/dockerd", **uses: str) -> ModelHost:
    reported = {"Logging_Driver": "json-file", "Storage_Driver": "overlay2", "Docker_Root_Dir": "/var/lib/docker"}
    reported |= {"Cgroup_Driver": "cgroupfs", "Live_Restore_Enabled": "false", **uses}
    host = running_docker(command, reports={name.replace("_", " "): value for name, value in reported.items()})
    return host.write(SETTINGS, settings if isinstance(settings, str) else json.dumps(settings))


@pytest.mark.parametrize(
    ("host", "waiting"),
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
def test_waiting_setting_is_named_and_kept(host: ModelHost, waiting: str) -> None:
    change, restart = (
        host.plan(SettingsInUse(allowed=("log-driver",))),
        with_reported_settings(DaemonJson.of(host.facts()), RESTART),
    )
    if not waiting:
        assert (change, restart) == (None, RESTART)
        return
    assert change is not None
    assert (change.kept, waiting in change.summary) == (True, True)
    assert (restart.gate, waiting in restart.consequence) == ("activate-foreign-flags", True)


@pytest.mark.parametrize("host", [state({"storage-driver": "devicemapper"}), state({"graph": "/Data"})])
def test_restart_onto_another_storage_is_refused(host: ModelHost) -> None:
    with pytest.raises(StepFailed, match="no longer finds its images and containers"):
        with_reported_settings(DaemonJson.of(host.facts()), RESTART)


def test_other_settings_are_named_without_their_values() -> None:
    host = state({"log-opts": {"splunk-token": "s3cret"}, "dns": []})
    restart = with_reported_settings(DaemonJson.of(host.facts()), RESTART)
    assert "also sets dns, log-opts" in restart.diff
    assert "s3cret" not in restart.diff


def test_docker_is_not_restarted_onto_an_invalid_file() -> None:
    host = state('{\n"debug": true,\n"dns" []}')
    change = host.plan(SettingsInUse())
    assert change is not None
    assert "daemon.json line 3 is not valid JSON" in change.summary
    with pytest.raises(StepFailed, match="Docker would not start again"):
        with_reported_settings(DaemonJson.of(host.facts()), RESTART)


def test_settings_that_a_hung_docker_does_not_report_are_unknown() -> None:
    host = silenced(state({"storage-driver": "devicemapper"}))
    with pytest.raises(FactUnknown, match="did not answer"):
        host.plan(SettingsInUse())
    with pytest.raises(FactUnknown, match="did not answer"):
        with_reported_settings(DaemonJson.of(host.facts()), RESTART)


def test_hint_closes_a_directory_to_others(tmp_path: Path) -> None:
    step = ClosedToOthers("data", (str(tmp_path), str(tmp_path / "absent")))

    def plan() -> Change | None:
        return ModelHost().mkdir(str(tmp_path), tmp_path.stat().st_mode & 0o777).plan(step)

    tmp_path.chmod(0o777)
    change = plan()
    assert change is not None
    assert (change.kept, f"write to {tmp_path}:" in change.summary, "chmod o-w" in change.summary) == (True,) * 3
    tmp_path.chmod(0o775)
    assert plan() is None
