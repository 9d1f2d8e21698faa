"""Failures of apply and verify."""

from tests.lab.failures import own_step
from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Notebook, Scene, declare, enter, in_turn, on, papermill
from tests.lab.troubles import zookeeper
from tests.support.lab.asking import wait_for

ZOOKEEPER = f"runbook apply {SITE} --chapters 1"
REGISTRY_WEB = "docker {} registry-web"
ROLLED_BACK = "The host that was tried has its former settings back and works; no other host was restarted."


def _kill_an_apply(desk: Desk) -> None:
    own_step.begin(desk).kill()
    own_step.let_end(desk)


def _wait_for_the_other_run(desk: Desk) -> None:
    own_step.let_end(desk)
    wait_for(lambda: all(path.with_name("record.json").exists() for path in desk.directory.glob("outputs/*/*.jsonl")))


def _edit_during_the_step(desk: Desk) -> None:
    if own_step.has_begun(desk):
        desk.declare({"marathon.watch_seconds": 2})
        own_step.let_end(desk)


SCENES = [
    Scene(
        name="zookeeper-bad-setting",
        cause="zookeeper.settings.serverCnxnFactory names a class that does not exist, so ZooKeeper does not start.",
        state=ROLLED_BACK,
        provoke=declare(zookeeper__settings={"serverCnxnFactory": "org.apache.zookeeper.server.NettyFactory"}),
        run=ZOOKEEPER,
        correct=declare(),
    ),
    Scene(
        name="master-bad-flag",
        cause="The masters' flag logging_level is `warning`, which Mesos accepts only in capitals.",
        state=ROLLED_BACK,
        provoke=declare(mesos__master__flags={"logging_level": "warning"}),
        run=f"runbook apply {SITE} --from 2.2.3 --to 2.2.6",
        correct=declare(),
    ),
    Scene(
        name="slave-bad-flag",
        cause="The slaves' flag gc_disk_headroom is 20, but must be between 0 and 1.",
        state=ROLLED_BACK,
        provoke=declare(mesos__slave__flags={"gc_disk_headroom": 20}),
        run=Notebook("03_mesos_slave", {"mode": "apply"}),
        correct=declare(),
    ),
    Scene(
        name="restart-would-lose-quorum",
        cause="ZooKeeper is stopped on node3, so the restart of another member would lose the quorum.",
        state="node1 and node2 were not restarted, and serve with their former settings; node3 is still down.",
        provoke=in_turn(on("node3", zookeeper.STOP), declare(zookeeper__settings={"maxClientCnxns": 200})),
        run=f"{ZOOKEEPER} --hosts node1",
        undo=in_turn(on("node3", zookeeper.START), declare(), enter(f"{ZOOKEEPER} --hosts node1")),
    ),
    Scene(
        name="lock-held",
        cause="Another apply is running on the cluster, and holds its lock.",
        state="This run has changed nothing, and the other one goes on.",
        provoke=own_step.begin,
        run=f"runbook apply {SITE} --from 3.2 --to 3.2",
        correct=_wait_for_the_other_run,
        undo=own_step.remove,
    ),
    Scene(
        name="ctrl-c",
        cause="The person pressed Ctrl-C during the step `report index` on node2.",
        state="The rollout is unfinished: /srv/reports exists on node2, and the file `published` is not written.",
        provoke=own_step.write(own_step.SLOW.replace("timeout 120", "timeout 5")),
        run=own_step.APPLY,
        stop_when=own_step.has_begun,
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="killed",
        cause="The apply was killed during the step `report index` on node2.",
        state="The rollout is unfinished, and the record does not know whether that step has ended.",
        provoke=_kill_an_apply,
        run="runbook record show last",
        reports=True,
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="own-step-fails",
        cause="The step `report index` copies /srv/reports/template, which does not exist on node2.",
        state="/srv/reports was created on node2, but neither the index nor the later file.",
        provoke=own_step.write(own_step.COPY),
        run=papermill("20_reports", "-p mode apply"),
        correct=own_step.add_template,
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="drift",
        cause="Someone has disabled the unit marathon on node2.",
        state="Marathon still runs on node2, but would not start at boot; verify has changed nothing.",
        provoke=on("node2", "systemctl disable marathon"),
        run=f"runbook verify {SITE} --from 4.2 --to 4.2",
        undo=on("node2", "systemctl enable marathon"),
    ),
    Scene(
        name="edited-while-open",
        cause="The parameter file was saved with another value while the notebook's run was open.",
        state="/srv/reports and its index were made on node2; the later cell has not run, so `published` is missing.",
        provoke=own_step.write(own_step.SLOW),
        run=Notebook("20_reports", {"mode": "apply"}),
        meanwhile=_edit_during_the_step,
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="run-command-fails",
        cause="The cell's own command writes to /srv/reports, which exists on node1 and node3, but not on node2.",
        state="The command has made its file on node1 and node3, but not on node2.",
        provoke=in_turn(
            own_step.write_cells(f'run.run_command("touch {own_step.HOME}/index")'),
            *(on(host, f"mkdir {own_step.HOME}") for host in ("node1", "node3")),
        ),
        run=Notebook("20_reports", {"mode": "apply"}),
        correct=on("node2", f"mkdir {own_step.HOME}"),
        undo=in_turn(own_step.remove, *(on(host, f"rm -rf {own_step.HOME}") for host in ("node1", "node3"))),
    ),
    Scene(
        name="verify-registry-web-stopped",
        cause="The container registry-web is stopped on node1.",
        state="The registry's web page is down, while the registry itself works; verify has changed nothing.",
        provoke=on("node1", REGISTRY_WEB.format("stop -t 1")),
        run=f"runbook verify {SITE} --chapters 8",
        undo=on("node1", REGISTRY_WEB.format("start")),
    ),
]
