"""Failures of backups and restores, most of them of the table shop.orders."""

from functools import partial
from shlex import quote

from tests.lab.failures import apps, inputs
from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Action, Notebook, Scene, declare, enter, in_turn

BACKUPS = {**inputs.BACKUPS, "backups__identity": "backup.key"}
BACK_UP = f"runbook backup {SITE} --only"
RESTORE = f"runbook restore {SITE} --mode apply"
ORDERS = f"{RESTORE} --tables shop.orders"
NOT_RESTORED = "Nothing was restored or changed: shop.orders still lacks its deleted row."
_CLIENT = "MYSQL_PWD=${MYSQL_ROOT_PASSWORD:-$(cat /run/runbook/MYSQL_ROOT_PASSWORD)} mysql -uroot -N"


def query(desk: Desk, statements: str) -> list[str]:
    """Run statements as root in MySQL, and return the words of the result."""
    address = apps.read(desk, "/mysql")["tasks"][0]["host"]
    host = next(name for name, known in desk.cluster.addresses.items() if known == address)
    container = "$(docker ps -q -f ancestor=lab/mariadb:10.11)"
    return desk.cluster.run(host, f"echo {quote(statements)} | docker exec -i {container} sh -c '{_CLIENT}'").split()


def sql(statements: str) -> Action:
    return lambda desk: query(desk, statements)


def has_all_rows(table: str) -> Action:
    return lambda desk: query(desk, f"SELECT COUNT(*) FROM {table}") == ["3"]


def _drop_databases(desk: Desk) -> None:
    for name in query(desk, "SHOW DATABASES"):
        if name in ("shop", "shop_before", "shop_earlier") or name.startswith("runbook_restore_"):
            query(desk, f"DROP DATABASE {name}")


def _kill_a_restore(desk: Desk) -> None:
    job = desk.start(ORDERS)
    assert job.watch(lambda: any(desk.directory.glob("backups/restores/*.json")))
    job.kill()


prepare = in_turn(inputs.make_keys, declare(**BACKUPS))
lose_a_row = in_turn(
    prepare,
    sql("CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY); INSERT shop.orders VALUES (1), (2), (3)"),
    enter(f"{BACK_UP} database"),
    sql("DELETE FROM shop.orders WHERE id = 2"),
)
_of_the_table = partial(Scene, provoke=lose_a_row, is_gone=has_all_rows("shop.orders"), undo=_drop_databases)

SCENES = [
    _of_the_table(
        name="restore-table-not-saved",
        cause="The backup has no table shop.order; the table's name is shop.orders.",
        state=NOT_RESTORED,
        run=f"{RESTORE} --tables shop.order",
        again=ORDERS,
    ),
    _of_the_table(
        name="restore-gate-refused",
        cause="The person refused the gate restore-database.",
        state=NOT_RESTORED,
        run=Notebook("operations/restore", {"tables": "shop.orders", "mode": "apply"}),
        approves=False,
    ),
    _of_the_table(
        name="restore-killed",
        cause="The restore of shop.orders was killed just after it had begun its work in MySQL.",
        state="No table was replaced, so shop.orders still lacks its deleted row; the restore is unfinished.",
        provoke=in_turn(lose_a_row, _kill_a_restore),
        run="runbook record show last",
        reports=True,
    ),
    _of_the_table(
        name="restore-cannot-save",
        cause="The undo backup cannot be written: --save-to is below usb, a link to a disk that is not there.",
        state=NOT_RESTORED,
        provoke=in_turn(lose_a_row, enter("ln -s media/disk usb")),
        run=f"{ORDERS} --save-to usb/undo",
        correct=enter("mkdir -p media/disk"),
    ),
    _of_the_table(
        name="restore-into-used-database",
        cause="The database shop_before, which --into names, exists already and has a table.",
        state="Nothing was loaded or overwritten, neither in shop_before nor in shop.",
        provoke=in_turn(lose_a_row, sql("CREATE DATABASE shop_before; CREATE TABLE shop_before.orders (id INT)")),
        run=f"{ORDERS} --into shop_before",
        again=f"{ORDERS} --into shop_earlier",
        is_gone=has_all_rows("shop_earlier.orders"),
    ),
    Scene(
        name="restore-backup-damaged",
        cause="The file with the apps in the newest backup is truncated.",
        state="Nothing was restored or changed. The backup before it is intact.",
        provoke=in_turn(
            prepare,
            enter(rf"{BACK_UP} apps | grep -oP 'Backup \K\S+' >earlier"),
            apps.put(instances=0),
            enter(f"{BACK_UP} apps && find backups/files -type f -newer earlier | xargs truncate -s 100"),
        ),
        run=f"{RESTORE} --only apps",
        again=f"{RESTORE} --only apps --backup $(<earlier)",
        undo=apps.remove,
    ),
    Scene(
        name="backup-login-refused",
        cause="The file of mysql.root_password has a password that MySQL does not accept for root.",
        state="The database was not saved. MySQL runs, and nothing on the cluster was changed.",
        provoke=in_turn(prepare, enter("echo of-another-site >parameters/mysql-root.password")),
        run=f"{BACK_UP} database",
        correct=lambda desk: desk.copy_secrets(),
    ),
]
