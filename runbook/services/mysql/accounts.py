"""Read, compare and grant the accounts and roles of a server, except root and the server's system accounts."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from runbook.services.mysql.catalog import SYSTEM
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.items import NAME, ItemStates, SqlItem, identifier, unquoted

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
_ON_ANYTHING = re.compile(
    rf"GRANT (?P<privileges>(?:{NAME}|[^`])+?) ON (?P<on>(?:[A-Z]+ )*(?:{NAME}|\*)\.(?:{NAME}|\*)) TO (?P<rest>.*)",
    re.DOTALL,
)
_OF_ROLES = re.compile(rf"GRANT (?P<roles>(?:{NAME}|[@,])+) TO (?P<rest>.*)", re.DOTALL)
_ALL = "ALL PRIVILEGES"
_PASSING_ON = "GRANT OPTION"
_PRIVILEGE = re.compile(rf"([A-Z][A-Z_ ]*?)(?: \(((?:{NAME}|[^`])+?)\))?(?:, ?|$)")


class Privilege(NamedTuple):
    """One privilege `on` something, such as `SELECT` on `` `shop`.* ``; without `on`, a role. Names are quoted."""

    name: str
    on: str = ""
    column: str = ""
    with_admin: bool = False

    def __str__(self) -> str:
        if not self.on:
            return f"role {self.name}"
        return self._words

    @property
    def _words(self) -> str:
        return " ".join(filter(None, (self.name, self.column and f"({self.column})", self.on and f"ON {self.on}")))

    def statement(self, account: str) -> str:
        """Return the GRANT statement. Unlike a line of MariaDB's SHOW GRANTS, it sets no password and no limit."""
        text = f"GRANT {self._words} TO {account}"
        return f"{text} WITH ADMIN OPTION" if self.with_admin else text


def read_accounts(console: SqlConsole) -> tuple[Accounts, dict[str, str]]:
    """Return the statements that create each account or role and its grants, and why others cannot be read."""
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


def lacking_privileges(saved: Sequence[str], present: Sequence[str], items: ItemStates) -> list[Privilege]:
    """Return the privileges that an account's `saved` grants have and its `present` grants lack.

    Privileges on tables, columns and routines other than `items` and the server's own are left out as stale.
    """
    held = set(_parse_privileges(present))
    known = {_normalise_item(item): state for item, state in items.items()}
    lacking = []
    for privilege in _parse_privileges(saved):
        sufficient = {privilege, privilege._replace(column=""), privilege._replace(with_admin=True)}
        if privilege.name != _PASSING_ON:
            sufficient.add(Privilege(_ALL, privilege.on))
        subject = _parse_grant_subject(privilege.statement("''"))
        is_stale = False
        if subject and subject.database not in SYSTEM:
            is_stale = subject not in known or privilege.column.lower() not in known[subject].statement.lower()
        if not (is_stale or sufficient & held):
            lacking.append(privilege)
    return lacking


def _parse_privileges(lines: Iterable[str]) -> Iterator[Privilege]:
    """Yield each single privilege in the output of SHOW GRANTS, which merges all grants on an object into a line."""
    for line in lines:
        if match := _ON_ANYTHING.fullmatch(line):
            subject = match["on"]
            if subject.startswith(("FUNCTION ", "PROCEDURE ")):  # the server ignores the case of their names
                subject = re.sub(rf"{NAME}$", lambda name: name[0].lower(), subject)
            for name, columns in _PRIVILEGE.findall(match["privileges"]):
                if name != "USAGE":
                    yield from (Privilege(name, subject, column) for column in _parse_columns(columns) or [""])
            if f" WITH {_PASSING_ON}" in match["rest"]:
                yield Privilege(_PASSING_ON, subject)
        elif match := _OF_ROLES.fullmatch(line):
            for role in re.findall(rf"{NAME}(?:@{NAME})?", match["roles"]):
                yield Privilege(role, with_admin=match["rest"].endswith(" WITH ADMIN OPTION"))


def _parse_columns(text: str) -> list[str]:
    """Return the quoted names in a list of columns. MySQL 5.7.20 prints them without quotes, even reserved words."""
    return re.findall(NAME, text) or [identifier(name) for name in text.split(", ") if name]


def grant(console: SqlConsole, grants: Iterable[str], failed: Collection[SqlItem] = ()) -> str:
    """Execute each grant, and return why the last one that failed did so; empty if none did.

    A grant on something that does not exist is skipped, unless that is among the items that `failed` to be restored.
    """
    reason = ""
    for statement in (piece for whole in grants for piece in _split_by_column(whole)):
        try:
            console.rows(f"{statement};")
        except SqlFailed as error:
            is_stale = error.number in _WITHOUT_SUBJECT and not any(_is_grant_on(item, statement) for item in failed)
            if not (is_stale or statement.startswith(PROXY)):
                reason = f"a grant failed: {error.reason}"
    return reason


def _split_by_column(statement: str) -> Iterator[str]:
    """Yield one grant per privilege and column, so that a dropped column does not make the others fail."""
    match = _ON_ITEM.fullmatch(statement)
    if match is None or "(" not in match["privileges"]:
        yield statement
        return
    for privilege, columns in _PRIVILEGE.findall(match["privileges"]):
        if not columns:
            yield f"GRANT {privilege}{match['rest']}"
            continue
        for column in _parse_columns(columns):
            yield f"GRANT {privilege} ({column}){match['rest']}"


def _parse_grant_subject(statement: str) -> SqlItem | None:
    """Return the table or routine that a grant is on, normalised; None for any other grant."""
    match = _ON_ITEM.fullmatch(statement)
    if match is None:
        return None
    kind = (match["kind"] or "table").lower()
    return _normalise_item(SqlItem(kind, unquoted(match["database"]), unquoted(match["name"])))


def _normalise_item(item: SqlItem) -> SqlItem:
    """Return an item as grants identify it: a view as a table, and a routine with its name in lower case."""
    if item.kind in ("table", "view"):
        return item._replace(kind="table")
    return item._replace(name=item.name.lower())


def _is_grant_on(item: SqlItem, statement: str) -> bool:
    """Return whether a GRANT statement is on the table or routine `item`, or grants the role `item`."""
    if item.kind == "account":  # one of MariaDB's roles
        return statement.startswith(f"GRANT {identifier(item.name[1:-1])} TO ")
    return _parse_grant_subject(statement) == _normalise_item(item)


def grants_on(routine: SqlItem, accounts: Accounts) -> list[str]:
    """Return the grants on a routine, which the server revokes when it is dropped. It keeps those on other items."""
    if routine.kind not in ("function", "procedure"):
        return []
    return [statement for _, *grants in accounts.values() for statement in grants if _is_grant_on(routine, statement)]


def stale_grants(accounts: Accounts, items: Iterable[SqlItem]) -> list[str]:
    """Return `ACCOUNT on ITEM` for each grant on a table or routine outside `items` and the system databases."""
    known = set(map(_normalise_item, items))
    return [
        f"{name} on {subject.path}"
        for name, lines in accounts.items()
        for subject in map(_parse_grant_subject, lines)
        if subject and subject not in known and subject.database not in SYSTEM
    ]
