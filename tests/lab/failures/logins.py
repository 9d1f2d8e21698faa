"""Failures to log in to the hosts. The cluster itself is in order."""

from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Notebook, Scene, declare, enter, in_turn, on

KNOWN = "parameters/known_hosts"
SUDO_RULE = "/etc/sudoers.d/password"
ADOPT = f"runbook adopt {{node1}} --key parameters/id_ed25519 --known-hosts {KNOWN} --to parameters/found.yml"

make_key = enter("ssh-keygen -qt ed25519 -N '' -C '' -f parameters/other_key")

SCENES = [
    Scene(
        name="wrong-ssh-port",
        cause="The parameter file gives node2 the SSH port 2222, on which nothing listens.",
        state="node2 was not checked; nothing was changed, and the cluster works.",
        provoke=lambda desk: desk.declare_host("node2", ssh={"port": 2222}),
        run=f"runbook check {SITE}",
        correct=declare(),
    ),
    Scene(
        name="wrong-ssh-key",
        cause="ssh.key names a key that the hosts do not accept for root.",
        state="No host was read or changed, and the cluster works.",
        provoke=in_turn(make_key, declare(ssh__key="other_key")),
        run=Notebook("00_overview"),
        correct=declare(),
    ),
    Scene(
        name="host-key-changed",
        cause="node3 shows another host key than the one in known_hosts.",
        state="The runbook has not logged in to node3, and has changed nothing.",
        provoke=in_turn(
            make_key,
            enter(f"ssh-keygen -R {{node3}} -f {KNOWN}; echo {{node3}} $(<parameters/other_key.pub) >>{KNOWN}"),
        ),
        run=f"runbook plan {SITE} --from 3.2 --to 3.2",
        correct=Desk.copy_secrets,
    ),
    Scene(
        name="adopt-unknown-host",
        cause="known_hosts has no key of the host that is to be adopted.",
        state="No host was read, and no parameter file was written.",
        provoke=enter(f": >{KNOWN}"),
        run=ADOPT,
        correct=Desk.copy_secrets,
        is_gone=lambda desk: (desk.directory / "parameters/found.yml").exists(),
        good=(0, 3),
    ),
    Scene(
        name="fleet-wrong-user",
        cause="The site lab logs in to node1 as deploy, who is not root, and sudo is not used.",
        state="node1 of the site lab is not ready for a rollout; nothing was changed.",
        provoke=lambda desk: desk.declare_host("node1", ssh={"user": "deploy"}),
        run=f"runbook fleet check {SITE}",
        correct=declare(),
    ),
    Scene(
        name="sudo-wants-password",
        cause="sudo on node2 asks the user deploy for a password, and ssh.become_password is not set.",
        state="node2 was not read; nothing was changed, and the cluster works.",
        provoke=in_turn(
            declare(ssh__user="deploy", ssh__become="sudo"),
            on("node2", f"umask 227; echo 'deploy ALL=(ALL:ALL) PASSWD: ALL' >{SUDO_RULE}"),
        ),
        run=f"runbook plan {SITE} --from 3.2 --to 3.2",
        correct=on("node2", f"rm {SUDO_RULE}"),
        undo=on("node2", f"rm -f {SUDO_RULE}"),
    ),
]
