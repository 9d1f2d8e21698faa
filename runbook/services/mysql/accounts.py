"""The accounts and roles of a server, except root and its own, as the statements that create them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from runbook.services.mysql.catalog import SYSTEM
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.items import NAME, SqlItem, identifier, unquoted

Accounts = Mapping[str, Sequence[str]]
"""For `'user'@'host'`: the statement that creates it, with the hash of its password, then its grants."""

PROXY = "GRANT PROXY "
"""Only root@localhost may grant this, and the image's root@% may not."""
_WITHOUT_SUBJECT = (1054, 1146, 1305, 1959)
"""The errors for a grant of a column, table, routine or role that does not exist. Grants outlive their tables."""
_OWN = ("root", "mariadb.sys", "mysql.infoschema", "mysql.session", "mysql.sys")
_ON_ITEM = re.compile(
    rf"GRANT (?P<privileges>.+?)(?P<rest> ON (?:(?P<kind>FUNCTION|PROCEDURE) )?"
    rf"(?P<database>{NAME})\.(?P<name>{NAME}) TO .*)",
    re.DOTALL,
)
_PRIVILEGE = re.compile(rf"([A-Z][A-Z ]*?)(?: \(((?:{NAME}|[^`])+?)\))?(?:, |$)")


def read_accounts(console: SqlConsole) -> tuple[Accounts, dict[str, str]]:
    """Return the accounts, and the reason for each that cannot be read."""
    console.announce("read MySQL's accounts")
    rows = console.rows(
        "SELECT QUOTE(user), QUOTE(host), 0 /*M!100005 OR is_role = 'Y' */ FROM mysql.user"
        f" WHERE user NOT IN {_OWN} AND (user, host) <> ('PUBLIC', '');"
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


def grant(console: SqlConsole, grants: Iterable[str], failed: Collection[SqlItem] = ()) -> str:
    """Execute each grant, and return why the last one that failed did so; empty if none did.

    A grant on something that does not exist is skipped, unless that is among the items that `failed` to be restored.
    """
    reason = ""
    for statement in (piece for whole in grants for piece in _by_column(whole)):
        try:
            console.rows(f"{statement};")
        except SqlFailed as error:
            is_stale = error.number in _WITHOUT_SUBJECT and not any(_is_on(item, statement) for item in failed)
            if not (is_stale or statement.startswith(PROXY)):
                reason = f"a grant failed: {error.reason}"
    return reason


def _by_column(statement: str) -> Iterator[str]:
    """Split a grant on columns, so that a column that was dropped does not cost the other privileges."""
    match = _ON_ITEM.fullmatch(statement)
    if match is None or "(" not in match["privileges"]:
        yield statement
        return
    for privilege, columns in _PRIVILEGE.findall(match["privileges"]):
        if not columns:
            yield f"GRANT {privilege}{match['rest']}"
            continue
        # MySQL 5.7.20 prints the names without quotes, even reserved words.
        for column in re.findall(NAME, columns) or map(identifier, columns.split(", ")):
            yield f"GRANT {privilege} ({column}){match['rest']}"


def _subject(statement: str) -> SqlItem | None:
    """Return the table or routine of a grant, as `_as_granted` does."""
    match = _ON_ITEM.fullmatch(statement)
    if match is None:
        return None
    kind = (match["kind"] or "table").lower()
    return _as_granted(SqlItem(kind, unquoted(match["database"]), unquoted(match["name"])))


def _as_granted(item: SqlItem) -> SqlItem:
    """Grants do not tell views from tables, and ignore the case in the name of a routine."""
    if item.kind in ("table", "view"):
        return item._replace(kind="table")
    return item._replace(name=item.name.lower())


def _is_on(item: SqlItem, statement: str) -> bool:
    if item.kind == "account":  # one of MariaDB's roles
        return statement.startswith(f"GRANT {identifier(item.name[1:-1])} TO ")
    return _subject(statement) == _as_granted(item)


def grants_on(routine: SqlItem, accounts: Accounts) -> list[str]:
    """Return the grants on a routine, which the server revokes when it is dropped. It keeps those on other items."""
    if routine.kind not in ("function", "procedure"):
        return []
    return [statement for _, *grants in accounts.values() for statement in grants if _is_on(routine, statement)]


def stale_grants(accounts: Accounts, items: Iterable[SqlItem]) -> list[str]:
    """Name the grants on tables and routines other than `items` and the server's own."""
    known = set(map(_as_granted, items))
    return [
        f"{name} on {subject.path}"
        for name, lines in accounts.items()
        for subject in map(_subject, lines)
        if subject and subject not in known and subject.database not in SYSTEM
    ]
