"""Find the violations in what the bank saw. Each rule is a pure function of one round."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass

from .observations import OPENING_BALANCE, Books, Commit, Observations, Played, Run, Saved
from .schedule import CATALOGS, MONEY, PEOPLE, TABLES

Row = tuple[str, int]
"""A table and a token. Both catalogs count as `catalog`, because their rows change names."""
Rule = Callable[[Played], Iterator[tuple[Run, str]]]
RULES: list[Rule] = []


@dataclass(frozen=True)
class Violation:
    """`log`: the output of the command after which it was seen."""

    rule: str
    text: str
    log: str = ""


def judge(seen: Observations) -> list[Violation]:
    """Return the first violation of each rule in each round, and what makes the soak prove nothing."""
    violations = []
    for played in seen.rounds:
        for check in RULES:
            if first := next(check(played), None):
                run, text = first
                violations.append(Violation(check.__name__, text, run.log))
    if seen.whole:
        violations += [Violation("commands_succeed_among_clients", text) for text in _never_succeeded(seen)]
    return violations


def outcome(run: Run) -> str:
    """Return one word for how a command ended."""
    if run.operation == "backup":
        return "complete" if run.status == 0 else "incomplete"
    if run.marked:
        return "marked"
    if run.status == 0:
        return "restored"
    if run.killed:
        return "killed"
    return "failed" if run.changed else "refused"


def concurrent(run: Run) -> list[Commit]:
    """Return the commits that began while a command ran."""
    return [commit for commit in run.commits if commit.begin < run.end]


def _never_succeeded(seen: Observations) -> Iterator[str]:
    for server in sorted({played.server for played in seen.rounds}):
        runs = [run for played in seen.rounds if played.server == server for run in played.runs]
        for operation in ("backup", "restore"):
            if not any(run.operation == operation and run.status == 0 and concurrent(run) for run in runs):
                yield f"on {server}, no {operation} succeeded while clients committed"


def rule(check: Rule) -> Rule:
    RULES.append(check)
    return check


# rows


def _pool(table: str) -> str:
    return CATALOGS[0] if table in CATALOGS else table


def _rows(books: Books) -> set[Row]:
    return {(_pool(table), row[0]) for table, rows in books.items() if table != "accounts" for row in rows}


def _inserted(commits: Iterable[Commit]) -> set[Row]:
    return {(_pool(table), commit.token) for commit in commits for table in commit.tables}


def _selected(run: Run, rows: set[Row]) -> set[Row]:
    """Return those of the rows that are in the tables that a restore was given."""
    pools = set(map(_pool, run.tables or TABLES))
    return {row for row in rows if row[0] in pools}


def _described(rows: Collection[Row]) -> str:
    counts = Counter(table for table, _ in rows)
    first = min(token for _, token in rows)
    return f"{', '.join(f'{count} of {table}' for table, count in sorted(counts.items()))} (first token: {first})"


def _trusted(played: Played) -> Iterator[tuple[Run, str, Books]]:
    """Yield the states that nothing marks as half restored: of the server after each command, and of each backup."""
    for run in played.runs:
        if not run.marked:
            yield run, "the server", run.after
        for saved in run.made:
            if not saved.unfinished:
                yield run, f"backup {saved.name}", saved.books


def _complete_backups(played: Played) -> Iterator[tuple[Run, Saved]]:
    return ((run, saved) for run in played.runs if run.operation == "backup" for saved in run.made if saved.complete)


def _restores(played: Played) -> Iterator[tuple[Run, Books]]:
    """Yield the restores that left no mark, each with the tables of its backup."""
    return ((run, run.source.books) for run in played.runs if run.source and not run.marked)


# the data


@rule
def sums_agree(played: Played) -> Iterator[tuple[Run, str]]:
    for run, place, books in _trusted(played):
        if not books.keys() >= set(MONEY):
            continue
        booked: Counter[int] = Counter()
        for _, source, target, amount in books["ledger"]:
            booked[source] -= amount
            booked[target] += amount
        balances = {number: balance - OPENING_BALANCE for number, balance in books["accounts"]}
        if wrong := [number for number in {*balances, *booked} if balances.get(number) != booked[number]]:
            yield run, f"in {place}, the balances of {len(wrong)} accounts contradict the ledger"


@rule
def acknowledged_rows_are_kept(played: Played) -> Iterator[tuple[Run, str]]:
    """A mark defers this rule until the restore that removes it."""
    acknowledged: set[Row] = set()
    copied: set[Row] = set()
    for run in played.runs:
        acknowledged |= _rows(run.before) | _inserted(run.commits)
        if run.operation == "restore":
            copied.update(*(_rows(saved.books) for saved in run.made))
        if not run.marked and (lost := acknowledged - copied - _rows(run.after)):
            yield run, f"acknowledged rows are neither in their table nor in a copy for undoing: {_described(lost)}"


@rule
def children_keep_their_parents(played: Played) -> Iterator[tuple[Run, str]]:
    """An order may lose its customer when only the customers are restored, but never get another one."""
    for run, place, books in _trusted(played):
        customers, orders = (books.get(table, []) for table in PEOPLE)
        tokens = {number: token for token, number in customers}
        if foreign := [token for token, customer in orders if tokens.get(customer, token) != token]:
            yield run, f"in {place}, {len(foreign)} orders belong to another customer (first token: {foreign[0]})"


@rule
def swapped_tables_stay_apart(played: Played) -> Iterator[tuple[Run, str]]:
    for run, place, books in _trusted(played):
        if books.keys() >= set(CATALOGS):
            sides = sorted(sorted({side for _, side in books[table]}) for table in CATALOGS)
            if sides != [[1], [2]]:
                yield run, f"in {place}, the two catalogs have the sides {sides}"


# backups


@rule
def backups_are_of_one_moment(played: Played) -> Iterator[tuple[Run, str]]:
    """A complete backup has all tables, and with each commit all that were acknowledged before that one began."""
    for run, saved in _complete_backups(played):
        if lacking := sorted(set(TABLES) - saved.books.keys()):
            yield run, f"backup {saved.name} lacks {', '.join(lacking)}"
        rows = _rows(saved.books)
        held = [commit for commit in run.commits if _inserted([commit]) & rows]
        moment = max((commit.begin for commit in held), default=run.begin)
        earlier = [commit for commit in run.commits if commit.end < moment]
        if missing := (_rows(run.before) | _inserted([*held, *earlier])) - rows:
            yield run, f"backup {saved.name} lacks rows from before its snapshot: {_described(missing)}"


@rule
def marked_databases_give_no_complete_backup(played: Played) -> Iterator[tuple[Run, str]]:
    for run, saved in _complete_backups(played):
        if run.marked:
            yield run, f"backup {saved.name} of a database that is marked as half restored is complete"


# restores


@rule
def refusals_change_nothing(played: Played) -> Iterator[tuple[Run, str]]:
    for run, _ in _restores(played):
        if outcome(run) == "refused" and (gone := (_rows(run.before) | _inserted(run.commits)) - _rows(run.after)):
            yield run, f"the restore failed and recorded no change, but rows are gone: {_described(gone)}"


@rule
def restores_are_whole(played: Played) -> Iterator[tuple[Run, str]]:
    """Without a mark, all selected tables have gone back, or after a failure none. Other tables keep their rows."""
    for run, saved in _restores(played):
        before, after = _rows(run.before), _rows(run.after)
        newer = _selected(run, before - _rows(saved))
        kept, gone = newer & after, newer - after
        if kept and (gone or run.status == 0):
            yield run, f"status {run.status}, and some rows that the backup lacks have stayed: {_described(kept)}"
        if lacking := sorted(set(TABLES) - run.after.keys()):
            yield run, f"the server lacks {', '.join(lacking)}"
        if missing := (_selected(run, _rows(saved)) | (before - newer)) - after:
            yield run, f"rows of the backup, or of tables that were not selected, are missing: {_described(missing)}"


# commands


@rule
def commands_end_orderly(played: Played) -> Iterator[tuple[Run, str]]:
    for run in played.runs:
        if run.crashed or (run.status < 0 and not run.killed):
            yield run, f"the {run.operation} crashed or hung"
        if run.closed:
            yield run, f"after the {run.operation}, clients fail: {run.closed[0]}"
        if run.operation == "backup" and (run.status == 0) != any(saved.complete for saved in run.made):
            yield run, f"the backup's status {run.status} contradicts its manifest"
        if run.operation == "restore" and run.status == 0 and run.marked:
            yield run, "the restore succeeded, and left its mark"


@rule
def commands_succeed_without_clients(played: Played) -> Iterator[tuple[Run, str]]:
    for run in played.runs:
        is_excused = run.visited or run.killed or (run.operation == "backup" and run.marked)
        if run.status != 0 and not is_excused:
            yield run, f"the {run.operation} ended with status {run.status}"
