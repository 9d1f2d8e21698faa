"""Which files count as edited since a daemon started."""

from runbook.services.mesos.flags import SLAVE, flag_source
from tests.support.models.daemons import LATER, start
from tests.support.models.host import ModelHost


def test_a_generated_file_is_never_newer_than_a_daemon() -> None:
    unit = f"/run/systemd/generator.late/{SLAVE}.service"
    host = ModelHost().write(unit, "[Service]\nExecStart=/opt/start\n", modified=LATER).unit(SLAVE, fragment=unit)
    host.write("/opt/start", "#!/bin/sh\nboot=$(cat /proc/cmdline)\nexec /usr/sbin/mesos-slave\n", mode=0o755)
    host.write("/proc/cmdline", "quiet\n", modified=LATER)
    launch = flag_source(SLAVE).query.read(start(host, SLAVE, []).facts())
    assert {unit, "/proc/cmdline"} <= launch.files.keys()
    assert launch.unchanged
