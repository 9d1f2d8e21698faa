"""Refusals of what is on the workstation, before any host is touched."""

from tests.lab.failures import own_step
from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Scene, declare, enter, in_turn

UNCHANGED = "Nothing was changed, and the cluster works as before."
BACKUPS = {"backups__store": "../backups", "backups__recipients": ["backup.key.pub"]}

make_keys = enter("mkdir backups; for key in backup old; do ssh-keygen -qt ed25519 -N '' -f parameters/$key.key; done")
back_up = in_turn(make_keys, declare(**BACKUPS), enter(f"runbook backup {SITE} --only apps"))
plan = in_turn(own_step.write("touch /srv/reports/index"), enter(f"runbook plan {SITE} --chapters 20"))
edit = declare(marathon__watch_seconds=2)


def _fail_once(desk: Desk) -> None:
    own_step.write(own_step.COPY)(desk)
    assert desk.run(own_step.APPLY).status
    own_step.add_template(desk)


SCENES = [
    Scene(
        name="misspelt-parameter",
        cause="The parameter file has `cpu` under mesos.slave, where it must be `cpus`.",
        state=UNCHANGED,
        provoke=declare(mesos__slave__cpu=2),
        run=f"runbook validate {SITE}",
        correct=declare(),
    ),
    Scene(
        name="missing-secret",
        cause="The file parameters/mysql.password, to which mysql.password refers, does not exist.",
        state=UNCHANGED,
        provoke=enter("rm parameters/mysql.password"),
        run=f"runbook plan {SITE} --from 6.1 --to 6.1",
        correct=Desk.copy_secrets,
    ),
    Scene(
        name="init-address-twice",
        cause="--hosts gives node2 and node3 the same address.",
        state="No parameter file was written.",
        run="runbook init north --hosts node1={node1},node2={node2},node3={node2}",
        again="runbook init north --hosts node1={node1},node2={node2},node3={node3}",
    ),
    Scene(
        name="backup-store-missing",
        cause="The directory of the backups, backups.store, is not there, as if its disk were not mounted.",
        state="No backup was verified, and nothing was changed.",
        provoke=in_turn(back_up, enter("mv backups unmounted")),
        run=f"runbook backup verify {SITE}",
        correct=enter("mv unmounted backups"),
    ),
    Scene(
        name="restore-wrong-key",
        cause="The backup is encrypted to another key than parameters/old.key.",
        state="Nothing was restored or changed, and the backup is intact.",
        provoke=back_up,
        run=f"runbook restore {SITE} --only apps --identity parameters/old.key --mode apply",
        again=f"runbook restore {SITE} --only apps --identity parameters/backup.key --mode apply",
    ),
    Scene(
        name="plan-is-stale",
        cause="The parameter file was edited after the plan was made.",
        state="Nothing of the plan was applied.",
        provoke=in_turn(plan, edit),
        run="runbook apply --plan {record}",
        correct=enter(f"runbook plan {SITE} --chapters 20"),
        again="runbook apply --plan {record}",
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="resume-after-edit",
        cause="The parameter file was edited after the rollout that is to be resumed.",
        state="The rollout was not resumed, and is still unfinished.",
        provoke=in_turn(_fail_once, edit),
        run="runbook apply --resume {record}",
        correct=declare(),
        is_gone=own_step.is_published,
        undo=own_step.remove,
    ),
    Scene(
        name="record-edited",
        cause="A notebook in the record was edited after the record had been sealed.",
        state="The record does not verify; its other files and the cluster are untouched.",
        provoke=in_turn(plan, enter("sed -i 's/report index/index/' {record}/20_reports.ipynb")),
        run="runbook record verify {record}",
    ),
    Scene(
        name="export-into-used-directory",
        cause="The directory of --to has other files, and is no earlier export.",
        state="Nothing was exported or overwritten.",
        provoke=enter("mkdir manifests; echo 'kind: Namespace' > manifests/team.yaml"),
        run=f"runbook export kubernetes {SITE} --to manifests",
        again=f"runbook export kubernetes {SITE} --to exported",
        good=(0, 3),
    ),
    Scene(
        name="sign-with-locked-key",
        cause="The signing key has a passphrase, and is not in an ssh-agent.",
        state="The record is not signed, and otherwise intact.",
        provoke=in_turn(plan, enter("ssh-keygen -qt ed25519 -N 'two words' -f parameters/locked.key")),
        run="runbook record sign {record} --sign parameters/locked.key",
        again="ssh-agent sh -c 'SSH_ASKPASS=./ask SSH_ASKPASS_REQUIRE=force ssh-add parameters/locked.key"
        " && runbook record sign {record} --sign agent'",
        correct=enter(r"printf '#!/bin/sh\necho two words\n' >ask; chmod +x ask"),
    ),
    Scene(
        name="record-not-found",
        cause="outputs has no record of that name: the run was made on another workstation.",
        state="Nothing was shown or changed, and the one record that is here is intact.",
        provoke=plan,
        run="runbook record show outputs/20260105T091500Z-lab-4be1c7",
        again="runbook record show last",
    ),
]
