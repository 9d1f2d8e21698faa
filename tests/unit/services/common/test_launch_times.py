"""Which files count as edited since a daemon started."""

from __future__ import annotations

from model_daemons import LATER, start, write_unit
from model_host import ModelHost

from runbook.services.mesos.flags import SLAVE, flag_source


def test_a_file_of_the_kernel_is_never_newer_than_a_daemon() -> None:
    host = write_unit(ModelHost(), SLAVE, "ExecStart=/opt/start")
    host.write("/opt/start", "#!/bin/sh\nboot=$(cat /proc/cmdline)\nexec /usr/sbin/mesos-slave\n", mode=0o755)
    host.write("/proc/cmdline", "quiet\n", modified=LATER)
    launch = flag_source(SLAVE).query.read(start(host, SLAVE, []).facts())
    assert "/proc/cmdline" in launch.files
    assert launch.unchanged
