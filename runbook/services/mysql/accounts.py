"""The accounts and roles of a server, except root and its own, as the statements that create them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.items import SqlItem

Accounts = Mapping[str, Sequence[str]]
"""For `'user'@'host'`: the statement that creates it, with the hash of its password, then its grants."""

PROXY = "GRANT PROXY "
"""Only root@localhost may grant this, and the image's root@% may not."""
_WITHOUT_SUBJECT = (1054, 1146, 1305, 1959)
"""The errors for a grant of a column, table, routine or role that does not exist. Grants outlive their tables."""


def read_accounts(console: SqlConsole) -> tuple[Accounts, dict[str, str]]:
    """Return the accounts, and the reason for each that cannot be read."""
    console.announce("read MySQL's accounts")
    rows = console.rows(
        "SELECT QUOTE(user), QUOTE(host), 0 /*M!100005 OR is_role = 'Y' */ FROM mysql.user"
        " WHERE user NOT IN ('root', 'mariadb.sys') AND user NOT LIKE 'mysql.%' AND (user, host) <> ('PUBLIC', '');"
    )
    accounts, problems = {}, {}
    for user, host, is_role in sorted(rows):
        name = user if is_role == "1" else f"{user}@{host}"
        try:
            creation = [[f"CREATE ROLE {name}"]] if is_role == "1" else console.rows(f"SHOW CREATE USER {name};")
            accounts[name] = [line for (line,) in creation + console.rows(f"SHOW GRANTS FOR {name};")]
        except SqlFailed as error:
            problems[name] = error.reason
    return accounts, problems


def grant(console: SqlConsole, grants: Iterable[str]) -> str:
    """Execute each grant, and return why the last one that failed did so; empty if none did."""
    reason = ""
    for statement in grants:
        try:
            console.rows(f"{statement};")
        except SqlFailed as error:
            if error.number not in _WITHOUT_SUBJECT and not statement.startswith(PROXY):
                reason = f"a grant failed: {error.reason}"
    return reason


def grants_on(routine: SqlItem, accounts: Accounts) -> list[str]:
    """Return the grants on a routine, which the server revokes when it is dropped."""
    subject = f" on {routine.kind} {routine.sql} to ".lower()
    return [statement for _, *grants in accounts.values() for statement in grants if subject in statement.lower()]
