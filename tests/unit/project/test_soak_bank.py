"""The bank of the soak: each rule finds its violation and accepts what is explained; its schedule and its readers."""

import itertools
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.store import Recipients, Store
from tests.soak.bank import books, report
from tests.soak.bank.__main__ import DEFECTS
from tests.soak.bank.judge import RULES, judge, outcome
from tests.soak.bank.observations import Books, Commit, Observations, Played, Run, Saved
from tests.soak.bank.schedule import MONEY, PEOPLE, PLOTS, rounds


def bank(transfers: Iterable[int] = (10,), customers: Iterable[int] = (11,), **tables: Any) -> Books:
    """The tables after the commits with these tokens. Each transfer moves 5, and a customer's id is the token."""
    ledger = [(token, 1, 2, 5) for token in transfers]
    people = [(token, token) for token in customers]
    return {
        "accounts": [(1, 1000 - 5 * len(ledger)), (2, 1000 + 5 * len(ledger))],
        "ledger": ledger,
        "customers": people,
        "orders": people,
        "catalog": [(1, 1)],
        "staged_catalog": [(2, 2)],
        **tables,
    }


def transfer(token: int) -> Commit:
    return Commit(token, ("ledger",), token, token + 0.5)


def only(tables: Books, *names: str) -> Books:
    return {name: tables[name] for name in names}


OLD, NEW = bank(), bank((10, 20), (11, 21))
HALF = NEW | only(OLD, "accounts")
UNDO = Saved("undo", NEW)
SWAPPED = bank(catalog=[(2, 2), (12, 2)], staged_catalog=[(1, 1)])


def backup(saved: Books = OLD, **values: Any) -> Run:
    """A backup of `OLD`, during which there were no commits."""
    run = Run(operation="backup", before=OLD, after=OLD, made=[Saved("b", saved)], end=100, visited=True)
    return replace(run, **values)


def restore(after: Books = OLD, **values: Any) -> Run:
    """A restore of `OLD` over `NEW`."""
    run = Run(operation="restore", before=NEW, after=after, source=Saved("b", OLD), made=[UNDO], changed=True)
    return replace(run, **{"end": 100, "visited": True, **values})


def busy_backup(*saved: int) -> Run:
    """A backup that has these of the transfers 20 and 30, which were made one after the other while it ran."""
    return backup(bank((10, *saved)), after=bank((10, 20, 30)), commits=[transfer(20), transfer(30)])


MARKED = restore(HALF, status=1, marked=True)
OF_MARKED = backup(before=HALF, after=HALF, status=1, marked=True, made=[Saved("h", HALF, False, True)], visited=False)
WITHOUT_CUSTOMER = NEW | only(OLD, "customers")
REFUSED = restore(bank((10, 20, 30), (11, 21)), commits=[transfer(30)], status=1, changed=False, made=[])

ACCEPTED = {
    "a backup and its restore": [backup(), restore()],
    "a snapshot between two commits": [busy_backup(20)],
    "a commit whose acknowledgement was lost": [backup(bank((10, 20)), after=bank((10, 20)))],
    "a reload": [backup(SWAPPED, after=SWAPPED, commits=[Commit(12, ("staged_catalog",), 1, 2)])],
    "a partial backup": [backup(status=1, made=[Saved("b", only(OLD, "ledger"), complete=False)])],
    "a refusal among writers": [REFUSED],
    "a commit after the switch": [restore(bank((10, 30)), commits=[transfer(30)])],
    "a commit in a second copy": [restore(commits=[transfer(30)], made=[UNDO, Saved("2", bank((10, 20, 30)))])],
    "an order without its customer": [restore(WITHOUT_CUSTOMER, tables=("customers",))],
    "a half restore that is marked and finished": [MARKED, OF_MARKED, restore(before=HALF, made=[], visited=False)],
    "a kill before the switch": [restore(NEW, status=-9, killed=True, changed=False, visited=False)],
}

VIOLATIONS = {
    "sums_agree": {
        "a half restore without a mark": [restore(HALF, status=1)],
        "a copy of two moments": [restore(made=[Saved("undo", HALF)])],
        "no accounts": [restore(OLD | {"accounts": []})],
    },
    "acknowledged_rows_are_kept": {
        "a commit after the copy": [restore(commits=[transfer(30)])],
        "a copy without a table": [restore(made=[Saved("undo", only(NEW, *MONEY))])],
        "a row that only an ordinary backup has": [backup(NEW, before=NEW, after=NEW), restore(made=[])],
        "a loss behind a mark": [replace(MARKED, commits=[transfer(30)]), restore(before=HALF)],
    },
    "children_keep_their_parents": {
        "an id that is given out again": [restore(NEW | {"customers": [(11, 11), (31, 21)]}, tables=("customers",))],
    },
    "swapped_tables_stay_apart": {
        "one table is saved twice": [backup(OLD | {"staged_catalog": [(1, 1)]})],
    },
    "backups_are_of_one_moment": {
        "an earlier commit is missing": [busy_backup(30)],
        "an old row is missing": [backup(bank(()))],
        "an empty table is missing": [backup(only(OLD, *MONEY), before=only(OLD, *MONEY))],
        "half of a commit": [backup(OLD | only(NEW, "orders"), after=NEW, commits=[Commit(21, PEOPLE, 1, 2)])],
    },
    "marked_databases_give_no_complete_backup": {
        "a complete backup": [backup(marked=True)],
    },
    "refusals_change_nothing": {
        "a refusal that has restored": [restore(status=1, changed=False)],
    },
    "restores_are_whole": {
        "success without a change": [restore(NEW)],
        "only the money went back": [restore(NEW | only(OLD, *MONEY), status=1)],
        "a table that was not selected went back": [restore(tables=MONEY)],
        "a saved row is missing": [restore(bank(()))],
        "the accounts are gone": [restore({name: rows for name, rows in OLD.items() if name != "accounts"})],
    },
    "commands_end_orderly": {
        "a traceback": [restore(crashed=True)],
        "a hang": [restore(status=-9)],
        "a lock that stays": [restore(closed=["transfer: lock wait timeout"])],
        "success with a partial backup": [backup(made=[Saved("b", OLD, complete=False)])],
        "success with a mark": [restore(marked=True)],
    },
    "commands_succeed_without_clients": {
        "a refusal": [replace(REFUSED, visited=False)],
        "a mark that cannot be removed": [replace(MARKED, visited=False)],
    },
}


def violated(runs: list[Run], whole: bool = False) -> list[str]:
    seen = Observations(whole=whole, rounds=[Played("5.7", 1, "late", runs)])
    return [violation.rule for violation in judge(seen)]


@pytest.mark.parametrize("case", ACCEPTED)
def test_explained_round_is_accepted(case: str) -> None:
    assert violated(ACCEPTED[case]) == []


@pytest.mark.parametrize(("rule", "case"), [(rule, case) for rule, cases in VIOLATIONS.items() for case in cases])
def test_violation_is_found(rule: str, case: str) -> None:
    assert rule in violated(VIOLATIONS[rule][case])


def test_every_rule_has_a_case_and_its_documentation() -> None:
    guide = (Path(__file__).parents[3] / "tests/soak/bank/__init__.py").read_text()
    assert [rule.__name__ for rule in RULES] == list(VIOLATIONS)
    assert [name for name in (*VIOLATIONS, *PLOTS) if f"`{name}`" not in guide] == []
    assert all(plot in PLOTS and rule in VIOLATIONS for plot, rule in DEFECTS.values())


def test_soak_fails_unless_a_restore_succeeded_among_clients() -> None:
    among_clients = restore(bank((10, 30)), commits=[transfer(30)])
    before_clients = replace(among_clients, end=25)
    assert violated([busy_backup(20)], whole=True) == ["commands_succeed_among_clients"]
    for run, expected in ((REFUSED, True), (before_clients, True), (among_clients, False)):
        played = [Played("5.7", 1, "late", [busy_backup(20)]), Played("5.7", 2, "late", [run])]
        assert bool(judge(Observations(rounds=played))) == expected


def test_outcomes_are_counted_from_stored_observations(tmp_path: Path) -> None:
    runs = [backup(), restore(), REFUSED, MARKED, restore(status=1), restore(status=-9, killed=True)]
    Observations(rounds=[Played("5.7", 1, "late", runs)]).save(tmp_path / "seen.json")
    seen = Observations.load(tmp_path / "seen.json")
    assert seen.rounds[0].runs == runs
    assert list(map(outcome, runs)) == ["complete", "restored", "refused", "marked", "failed", "killed"]
    assert "5.7: restores during which clients committed: refused 1" in report.counts(seen)


def test_rounds_follow_from_the_seed_and_begin_with_every_plot() -> None:
    first, again, other = (list(itertools.islice(rounds(seed), len(PLOTS))) for seed in (7, 7, 8))
    assert first == again != other
    assert sorted(planned.plot for planned in first) == sorted(PLOTS)


def test_backups_are_read_by_their_format(tmp_path: Path) -> None:
    ledger = [(token, 1, 2, -5) for token in range(1000)]
    values = ",\n".join(f"({token},1,2,-5)" for token in range(1000))
    with Store.create(tmp_path).writer("bank", Recipients()) as writer:
        writer.add("database/bank/tables/ledger.sql", [f"INSERT INTO `ledger` (`a`) VALUES\n{values};\n".encode()])
        writer.add("database/bank/tables/orders.sql", [b"CREATE TABLE `orders` (\n  `token` int(11)\n);\n"])
        writer.parts["database"] = {"text": "", "unfinished": True}
        name = writer.finish().id
    [manifest] = books.manifests(tmp_path)
    assert books.of_backup(manifest) == Saved(name, {"ledger": ledger, "orders": []}, complete=False, unfinished=True)
