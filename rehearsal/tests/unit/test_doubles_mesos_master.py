"""What the double of mesos-master does after a time that Mesos does not let a contract test shorten."""

import time
from pathlib import Path

from rehearsal.doubles.mesos.flags import MASTER, Flags
from rehearsal.doubles.mesos.glog import Log
from rehearsal.doubles.mesos.master import Master


def test_a_slave_that_does_not_return_after_a_failover_is_removed_after_ten_minutes(tmp_path: Path) -> None:
    master = Master(Flags(MASTER, ["--ip=127.0.0.1", "--port=0", f"--work_dir={tmp_path}"], {}), Log("mesos-master"))
    with master.server:
        master.cluster.recovered.update({"S0": {}})
        assert master._give_up_late_slaves(time.monotonic() - 590) == []
        assert master._give_up_late_slaves(time.monotonic() - 601) == ["S0"]
    assert "S0" in master.cluster.removed
