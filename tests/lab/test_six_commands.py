"""docs/how-to/nightly-backups.md, word for word: a new user who is not root, on a new machine with systemd."""

import shlex

import pytest

from rehearsal import Lab
from tests.lab.nightly import workstation
from tests.support import guide
from tests.support.lab.chapters import Operate

pytestmark = pytest.mark.long(part="backups")

NEW_USER = """\
useradd -m -s /bin/bash alice
echo 'alice ALL=(ALL) NOPASSWD: ALL' >>/etc/sudoers
cp -r /root/.ssh /home/alice/
chown -R alice: /home/alice/.ssh
chmod o+x /root  # the interpreter may be installed there
"""
SENDMAIL = "#!/bin/sh\n{ id -un; cat /proc/self/cgroup -; } >>/home/alice/mail\n"


def test_the_page_ends_with_a_proved_backup_timers_and_an_alarm(operate: Operate, lab: Lab) -> None:
    (commands,) = guide.blocks("nightly-backups", "Set it up")
    script = "trap '[ $? = 3 ] || exit 1' ERR\n" + commands.replace("198.51.100.11", lab.nodes[0].address)
    with workstation.started(lab) as machine:
        machine.run(NEW_USER)
        machine.put({"/usr/sbin/sendmail": SENDMAIL}, 0o755)
        output = machine.run(f'cd /home/alice; sudo -Hu alice env PATH="$PATH" bash -c {shlex.quote(script)}')
        listing = output.partition("the timers are active")[2]
        assert ("complete" in listing, "proved" in listing, "not proved" in listing) == (True, True, False)
        assert "warning: " not in output

        mail = machine.run("cat /home/alice/mail")
        assert (mail.split()[0], mail.count("Subject: ")) == ("alice", 1)
        assert "runbook-mine-backup.service" in mail
        assert "test alarm" in mail
        timers = "runbook-mine-{backup,proof,prune,check}.timer"
        states = machine.run(f"systemctl is-enabled {timers}; systemctl is-active {timers}")
        assert states.split() == ["enabled"] * 4 + ["active"] * 4

        secrets = "/home/alice/cluster/parameters/mine.secrets"
        assert machine.run(f"find {secrets} -perm /077") == ""
        search = f"grep -rlFf {secrets}/RUNBOOK_MYSQL_ROOT_PASSWORD /home/alice"
        files = machine.run(f"journalctl >/home/alice/journal; {search}").split()
        assert set(files) - {f"{secrets}/RUNBOOK_MYSQL_INITIAL_ROOT_PASSWORD"} == {
            f"{secrets}/RUNBOOK_MYSQL_ROOT_PASSWORD"
        }
