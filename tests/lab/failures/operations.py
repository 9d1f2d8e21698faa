"""Failures of `status` and of the operations."""

from tests.lab.failures import apps, inputs
from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Notebook, Scene, declare, enter, in_turn, is_whole, on, papermill

DEAD = "/etc/yum.repos.d/extras.repo"
MAINTAIN = "printf '#!/bin/sh\\n%s\\n' \"{}\" >maintain; chmod +x maintain"
RETURN = f"runbook operate return_slaves {SITE} -p hosts=node3 --mode apply"
MARATHON = "--from 4.2 --to 4.2"
STRAY = "/etc/mesos-slave/work_dir.bak"
REGISTRY = "docker ps -aq -f name=registry -f ancestor=lab/registry:2.8.2 | xargs docker {}"


def _scale_mysql(desk: Desk, instances: int) -> None:
    apps.send(desk, "PUT", "/mysql", {"instances": instances})
    apps.wait_until(lambda desk: not apps.read(desk, "/mysql")["deployments"])(desk)


def _start_mysql(desk: Desk) -> None:
    if not apps.read(desk, "/mysql")["instances"]:
        _scale_mysql(desk, 1)


def _take_marathon_from_node3(desk: Desk) -> None:
    desk.declare({}, "parameters/before.yml")
    desk.declare_host("node3", roles=["zookeeper", "mesos_master", "mesos_slave", "docker"])


def _mix_up_passwords(desk: Desk) -> None:
    desk.must("cd parameters; umask 077; echo the-next-password >new.password; echo of-last-year >old.password")
    desk.declare({"mysql.password": "file:new.password"})


def _pin_to_node3(desk: Desk) -> None:
    apps.put(constraints=[["hostname", "CLUSTER", desk.cluster.addresses["node3"]]])(desk)
    apps.wait_until(apps.runs)(desk)


SCENES = [
    Scene(
        name="status-slave-stopped",
        cause="The service mesos-slave is stopped on node3.",
        state="The cluster works with two of its three slaves.",
        provoke=on("node3", "systemctl stop mesos-slave"),
        run=f"runbook status {SITE}",
        is_gone=is_whole,
        undo=on("node3", "systemctl start mesos-slave"),
    ),
    Scene(
        name="daily-check-master-stopped",
        cause="The service mesos-master is stopped on node2.",
        state="The other two masters keep the quorum, but no further one may fail.",
        provoke=on("node2", "systemctl stop mesos-master"),
        run=papermill("operations/cluster_check", "-p mode verify -p disk_days 0"),
        is_gone=is_whole,
        undo=on("node2", "systemctl start mesos-master"),
    ),
    Scene(
        name="patch-repository-dead",
        cause="The yum repository `extras` of node3 does not answer.",
        state="No host was drained, updated or rebooted.",
        provoke=on("node3", f"printf '[extras]\\nbaseurl=file:///mnt/extras\\n' >{DEAD}"),
        run=papermill("operations/patch_hosts", "-p hosts node3"),
        correct=on("node3", f"rm {DEAD}"),
        undo=on("node3", f"rm -f {DEAD}"),
    ),
    Scene(
        name="rotate-wrong-old-password",
        cause="old_mysql refers to a value that is not MySQL's present password.",
        state="No password was changed, and the present one still works.",
        provoke=_mix_up_passwords,
        run=Notebook("operations/rotate_secret", {"old_mysql": "file:parameters/old.password"}),
        correct=enter("cp parameters/mysql.password parameters/old.password"),
    ),
    Scene(
        name="members-marathon-stopped",
        cause="Marathon is stopped on node2, which is to stay when node3 gives up that role.",
        state="Marathon has left node3, and is down on node2, so it runs only on node1.",
        provoke=in_turn(_take_marathon_from_node3, on("node2", "systemctl stop marathon")),
        run=f"runbook operate change_members {SITE} -p previous=parameters/before.yml --mode apply",
        correct=on("node2", "systemctl start marathon"),
        undo=in_turn(on("node2", "systemctl start marathon"), declare(), enter(f"runbook apply {SITE} {MARATHON}")),
    ),
    Scene(
        name="prune-registry-stopped",
        cause="The container of the registry is stopped on node1.",
        state="No image was removed; the registry is down, so pulls fail.",
        provoke=in_turn(declare(registry__keep={"last": 5}), on("node1", REGISTRY.format("stop"))),
        run=papermill("operations/prune_registry"),
        correct=enter(f"runbook apply {SITE} --from 7.3 --to 7.3"),
        undo=on("node1", REGISTRY.format("start")),
    ),
    Scene(
        name="collect-reaches-no-host",
        cause="The parameters name SSH port 2222, on which no host listens.",
        state="Nothing was changed. The bundle has nothing from the hosts.",
        provoke=declare(ssh__port=2222),
        run=papermill("operations/collect", "-p mode verify -p hours 0.1"),
        correct=declare(),
    ),
    Scene(
        name="backup-mysql-down",
        cause="MySQL does not run, because its app is scaled to 0.",
        state="The backup is partial: it has the apps, but not the database. MySQL is still down.",
        provoke=in_turn(inputs.make_keys, declare(**inputs.BACKUPS), lambda desk: _scale_mysql(desk, 0)),
        run=f"runbook backup {SITE} --only apps,database",
        correct=_start_mysql,
        undo=_start_mysql,
    ),
    Scene(
        name="drain-command-fails",
        cause="The command that maintains node3 exits with status 1: it finds no firmware image.",
        state="node3 stays drained, and its tasks run on the other slaves.",
        provoke=enter(MAINTAIN.format("echo no firmware image for this model >&2; exit 1")),
        run=f"runbook operate drain_slaves {SITE} -p hosts=node3 -p command=./maintain --mode apply",
        correct=enter(MAINTAIN.format("true")),
        is_gone=is_whole,
        undo=lambda desk: is_whole(desk) or desk.must(RETURN),
    ),
    Scene(
        name="return-slave-does-not-start",
        cause=f"The stray file {STRAY} on node3 becomes an unknown flag, so its slave does not start.",
        state="node3 has not returned, and takes no tasks; the other slaves run them.",
        provoke=in_turn(
            enter(f"runbook operate drain_slaves {SITE} -p hosts=node3 --mode apply"),
            on("node3", f"systemctl stop mesos-slave; echo /var/lib/mesos >{STRAY}"),
        ),
        run=f"{RETURN} -p minutes=0.25",
        correct=on("node3", f"rm {STRAY}"),
        again=RETURN,
        is_gone=is_whole,
        undo=in_turn(on("node3", f"rm -f {STRAY}"), lambda desk: is_whole(desk) or desk.must(RETURN)),
    ),
    Scene(
        name="drain-app-cannot-move",
        cause="A constraint pins /ticker to node3, so a drain would stop it; the gate for that was not approved.",
        state="node3 was not drained, and all its tasks still run there.",
        provoke=_pin_to_node3,
        run=f"runbook operate drain_slaves {SITE} -p hosts=node3 --mode apply --approve drain-slave --no-input",
        is_gone=lambda desk: not apps.runs(desk),
        undo=in_turn(apps.remove, enter(RETURN)),
    ),
    Scene(
        name="fleet-wrong-marathon-port",
        cause="The site lab declares marathon.http_port 8090, but its Marathon listens on 8080.",
        state="Marathon and the apps work, although they cannot be read; nothing was changed.",
        provoke=declare(marathon__http_port=8090),
        run=f"runbook fleet status {SITE}",
        correct=declare(),
    ),
    Scene(
        name="status-docker-stopped",
        cause="The service docker is stopped on node3.",
        state="node3 can run no containers. The other two hosts, the masters and ZooKeeper work.",
        provoke=on("node3", "systemctl stop docker"),
        run=f"runbook status {SITE}",
        is_gone=is_whole,
        undo=on("node3", "systemctl start docker"),
    ),
]
