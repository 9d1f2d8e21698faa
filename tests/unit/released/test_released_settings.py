"""The models of settings of 0.4.0 answer as they did."""

from __future__ import annotations

import pytest

from runbook.remote.engine.change import Change
from runbook.services.common.daemon.flags import Flags
from runbook.services.mesos.flags import SLAVE, flag_source
from tests.support.models.daemons import install_mesos, start
from tests.support.models.docker import running_docker
from tests.support.models.host import ModelHost


def test_flags_still_compare_and_judge() -> None:
    host = start(install_mesos(ModelHost(), SLAVE, {"work_dir": "/data"}), SLAVE)
    del host.files["/etc/mesos-slave/work_dir"]
    flags = Flags.read(flag_source(SLAVE), host.write("/etc/mesos-slave/gc_delay", "1days\n").facts())
    with pytest.warns(DeprecationWarning, match="Flags"):  # noqa: PT031
        foreign = next(flags.foreign(frozenset()))
        assert (flags.in_force(foreign), flags.waiting(frozenset())) == (False, [foreign])
        assert (flags.holds_state("work_dir"), flags.loses("work_dir")) == (True, True)
        assert flags.lost() == ["--work_dir=/data"]
        assert list(flags.differences(frozenset())) == ["process, --work_dir"]
        assert "work_dir: /data -> (not set)" in map(str, flags.changes(()))


def test_dockers_settings_are_still_read_and_made() -> None:
    with pytest.warns(DeprecationWarning, match="DaemonJson"):
        from runbook.services.docker.settings import DaemonSettings
    host = running_docker("/usr/bin/dockerd", reports={"Logging Driver": "journald"})
    settings = DaemonSettings({"log-driver": ("journald", "json-file")})
    assert DaemonSettings.of(host.facts()) == settings
    with pytest.warns(DeprecationWarning, match="with_reported_settings"):
        assert settings.activated_by(Change("restart", actions=("restart",))).gate == "activate-foreign-flags"
