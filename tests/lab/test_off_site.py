"""The guides to the copy off site, word for word: the workstation is lost, and a copy by SFTP is left."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal import Lab
from tests.lab.nightly import mysql57, workstation
from tests.lab.nightly.mysql57 import Server
from tests.lab.nightly.workstation import GUIDE, HOME, Workstation
from tests.support import guide
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate

pytestmark = pytest.mark.long(part="backups")

REMOTE = "node3"
"""Its sshd is the other place. The copy is in the home directory of root."""
ORDERS = "SELECT * FROM shop.orders ORDER BY id"

# A backup runs throughout the copy, and ends at the worst moment: after the files were copied, before the manifests.
DURING_A_BACKUP = """\
files=$(find /srv/backups/files -type f | wc -l)
runbook backup parameters/mine.yml >backup.log 2>&1 &
backup=$!
until [ "$(find /srv/backups/files -type f | wc -l)" -gt "$files" ]; do kill -0 "$backup"; sleep 0.01; done
writer=$(kernel_of_the_run)
kill -STOP "$writer"
rclone() {
    command rclone "$@" || return
    case "$*" in (*/files/*) kill -CONT "$writer"; wait "$backup" ;; esac
}
"""
WRITER = """\
kernel_of_the_run() {
    python - "$(ls -dt outputs/*/ | head -n 1)journal.jsonl" <<'END'
import json, sys
print([entry["process"]["pid"] for entry in map(json.loads, open(sys.argv[1])) if "process" in entry][-1])
END
}
"""


@pytest.fixture
def server(operate: Operate, lab: Lab, ask: Ask, tmp_path: Path) -> Iterator[Server]:
    """MySQL 5.7 with a shop, on a lab that is rolled out, and an empty remote."""
    ask(lab.node(REMOTE), "rm -rf /root/backups")
    try:
        with mysql57.running(lab, tmp_path) as running:
            running.sql(*mysql57.SHOP)
            yield running
    finally:
        ask(lab.node(REMOTE), "rm -rf /root/backups")


def create_remote(machine: Workstation) -> None:
    login = "user=root key_file=/root/.ssh/id_ed25519 known_hosts_file=/root/.ssh/known_hosts"
    host = f"host={machine.lab.node(REMOTE).address} host_key_algorithms=ssh-ed25519"
    machine.run(f"rclone config create offsite sftp {host} {login}")


def intact_in_the_copy(machine: Workstation) -> list[str]:
    """Return the backups in the copy, all of which must be intact."""
    verify = "runbook backup verify /var/tmp/look --json"
    answer = machine.run(f"rclone copy -q offsite:backups /var/tmp/look; {verify}; rm -r /var/tmp/look")
    return [item["backup"] for item in json.loads(answer)["backups"]]


def test_a_database_comes_back_from_the_copy_with_the_key_alone(lab: Lab, server: Server) -> None:
    copy, nightly = guide.blocks(GUIDE, "Copy the store off site")
    with workstation.started(lab) as old:
        old.take_over(server.site_file)
        create_remote(old)
        old.follow(GUIDE, "Make backups")
        old.follow(GUIDE, "Prove it")

        server.sql("INSERT INTO shop.orders (customer, item) VALUES (2, 'in the second backup')")
        saved = server.sql(ORDERS)
        old.run(WRITER + DURING_A_BACKUP + copy)
        first, second = old.run("ls /srv/backups/backups").split()
        assert intact_in_the_copy(old) == [first]

        old.put({f"{HOME}/copy-backups.sh": copy})
        old.run(nightly)
        proof = old.follow(GUIDE, "Prove the copy")
        assert f"Proved of backup {second}: database, znodes" in proof.replace("znodes, database", "database, znodes")

        old.run("runbook backup prune /srv/backups --keep-last 1 --last-copies --yes")
        old.follow(GUIDE, "Remove old backups from the copy")
        old.run(f"for file in /srv/backups/files/*/*; do echo >>$file; done; {nightly}", status=1)  # a bad disk
        assert intact_in_the_copy(old) == [second]

        old.new_notices()
        old.run(f"rm -r /srv/backups; {nightly}", status=3)
        assert ["copy-backups.sh exited with status 3" in notice["stopped"] for notice in old.new_notices()] == [True]
        key = old.run("cat parameters/mine.secrets/backup.key")

    server.sql("DROP DATABASE shop")
    with workstation.started(lab) as new:
        new.run('test -z "$(ls -A)"; test ! -e /srv/backups; mkdir /root/told')
        new.put({"/root/backup.key": key})
        create_remote(new)
        fetch, _, from_files, restore = guide.blocks("restore", "Restore without the workstation")
        new.run(fetch + from_files + restore)
    assert server.sql(ORDERS) == saved
