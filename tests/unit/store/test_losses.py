"""Which falls are losses, how long they are reported, and what `prune` keeps for them."""

import random
import shlex
import shutil
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

import pytest

from runbook.cluster.causes.thresholds import Thresholds
from runbook.engine.hosts import Hosts
from runbook.operations.cluster_check import backups
from runbook.site import Site
from runbook.store import Backup, Store
from runbook.store.ledger import LossLedger, VanishedStore
from runbook.store.proofs import ProofResult, keep_proofs
from runbook.views.findings import Finding
from tests.support.doubles.marathon import parameters
from tests.support.samples.backups import ORDERS, USERS, command, made

LOST, UNACCEPTED = "backup.content-lost", "backup.loss-unaccepted"
WEEK = [900, 1000, 950, 1000, 900, 200, 150]


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "backups")


def back_up(store: Store, days: float, before: str = "", site: str = "test", **rows: int) -> Backup:
    counts = {f"shop.{table}": count for table, count in ({"users": 7} | rows).items()}
    empty = [f"table {name}" for name, count in counts.items() if not count]
    summary = {"holds": [f"table {name}" for name in counts], "empty": empty, "rows": counts}
    return made(store, days, before=before, site=site, database=summary)


def play(store: Store, *counts: int) -> list[Backup]:
    """Make one backup a day, up to today, in which the orders have these numbers of rows."""
    return [back_up(store, len(counts) - day, orders=count) for day, count in enumerate(counts, 1)]


def prune(store: Store, *options: str) -> list[str]:
    result = command("prune", store, "--keep-last", 1, "--yes", *options)
    assert result.exit_code == 0, result.output
    return store.ids()


def check(store: Store, volatile: Sequence[str] = ()) -> list[Finding]:
    """Return the daily check's findings on losses."""
    site = Site.parse(parameters(5), Path("test.yml"))
    site = site.model_copy(update={"backups": site.backups.model_copy(update={"volatile": tuple(volatile)})})
    with Hosts.of(site) as hosts:
        findings = backups.findings(hosts, Thresholds.of({"backups": str(store.root)}), datetime.now(UTC))
        return [finding for finding in findings if "-lost" in finding.id or ".loss" in finding.id]


def accept(store: Store, finding: Finding) -> None:
    """Run the command that a finding's hint ends with. As the next step, it would be taken for the repair."""
    assert not finding.command
    words = shlex.split(finding.hint.split("`")[-2])
    assert words[:4] == ["runbook", "backup", "prune", str(store.root)]
    assert command("prune", store, *words[4:]).exit_code == 0


def read(store: Store, volatile: Sequence[str] | None = None) -> LossLedger:
    return LossLedger.read(store, "test", store.backups()[0], volatile)


@pytest.mark.parametrize(
    ("counts", "nights"),
    [
        ([4000, 1000], [1]),
        ([0, 500, 1500, 3000, 4000, 1000], [5]),
        ([4000, 1000, 1000, 100], [1, 3]),
        ([9000, 5000], []),
        ([90, 0], []),
        (WEEK * 3, [5]),
        ([*WEEK, *WEEK, 900, 10], [5, 15]),
        ([4000] * 9 + [1000, 4000, 1000, 4000, 1000], [9, 11]),
    ],
    ids=["deleted", "young", "twice", "less", "small", "weekends", "below the weekend", "again"],
)
def test_a_loss_is_a_fall_below_the_range(store: Store, counts: list[int], nights: list[int]) -> None:
    names = [backup.id for backup in play(store, *counts)]
    assert [names.index(loss.found_in) for loss in read(store).losses] == nights


def test_the_range_of_a_queue_outlasts_pruning(store: Store) -> None:
    sizes = random.Random(1)
    for days in range(40, 0, -1):
        back_up(store, days, jobs=sizes.randint(0, 1000))
        prune(store)
        if days == 20:
            early = read(store).losses
    assert [loss.found_in for loss in read(store).losses] == [loss.found_in for loss in early]
    assert len(early) == 3
    assert LOST not in [finding.id for finding in check(store)]


def test_an_old_dip_leaves_the_range(store: Store) -> None:
    for days, count in ((60, 1000), (59, 100), (58, 1000), (1, 100)):
        back_up(store, days, orders=count)
    assert len(read(store).losses) == 2


def test_what_a_restore_has_repaired_is_a_loss_again(store: Store) -> None:
    good = back_up(store, 5, orders=4000)
    back_up(store, 4, orders=10)
    back_up(store, 3.5, before=good.id, orders=10)
    back_up(store, 3, orders=4000)
    back_up(store, 2, orders=10)
    assert [finding.id for finding in check(store)] == [LOST]


@pytest.mark.parametrize("is_accepted", [False, True])
@pytest.mark.parametrize(
    "counts",
    [
        [4000] * 9 + [0, 4000],
        [4000] * 9 + [0, 2500],
        [4000] * 9 + [1000, 0, 2500],
        [4000] * 9 + [150, 60, 4000],
        [4000, 0, 4000],
        [4000, 300, 4000],
        [500, 60, 4000],
        [*WEEK, *WEEK, 900, 0, 900],
    ],
    ids=["imported", "in part", "in two steps", "with a dip", "young", "young, deep", "young, small", "weekends"],
)
def test_one_loss_does_not_hide_the_next(store: Store, counts: list[int], is_accepted: bool) -> None:
    for day, count in enumerate(counts):
        back_up(store, 30 - day, orders=count)
        if is_accepted and read(store).unaccepted:
            accept(store, check(store)[0])
    last = back_up(store, 1, orders=0)
    assert read(store).losses[-1].found_in == last.id


@pytest.mark.parametrize("rows", [{"orders": 0}, {}], ids=["emptied", "dropped"])
def test_a_loss_that_is_restored_and_accepted_never_becomes_a_habit(store: Store, rows: dict[str, int]) -> None:
    for days in (30, 20, 10):
        good = back_up(store, days, orders=4000)
        back_up(store, days - 1, **rows)
        (finding,) = check(store)
        assert (finding.id, good.id in prune(store, "--last-copies")) == (LOST, True)
        back_up(store, days - 2, before=good.id, **rows)
        accept(store, finding)


def test_a_table_that_is_emptied_regularly_is_reported_twice(store: Store) -> None:
    play(store, *[4000, 0] * 5)
    assert len(read(store).losses) == 2


def test_a_warning_shows_every_loss_that_its_command_accepts(store: Store) -> None:
    first, _, second, _ = play(store, 4000, 0, 3500, 0)
    (finding,) = check(store)
    assert finding.evidence.count("rows to 0") == 2
    assert all(f"kept copy: {backup.id}" in finding.evidence for backup in (first, second))
    assert f"--backup {second.id}" in finding.hint
    assert "accept all 2 losses" in finding.hint


def test_the_hint_says_while_volatile_would_release_the_copy(store: Store) -> None:
    play(store, 4000, 0)
    assert "`backups.volatile` releases it" in check(store)[0].hint
    read(store).keep(store)
    assert "volatile" not in check(store)[0].hint


def test_each_item_is_reported_and_kept_until_its_loss_is_accepted(store: Store) -> None:
    first = back_up(store, 40, orders=9000, users=4000)
    second = back_up(store, 39, orders=20, users=4000)
    third = back_up(store, 38, users=1000, orders=20)
    last = back_up(store, 1, users=1000, orders=20)
    assert prune(store, "--last-copies") == [first.id, second.id, third.id, last.id]
    read(store).keep(store)
    users, orders = check(store)
    assert [(users.subject, users.id), (orders.subject, orders.id)] == [(USERS, LOST), (ORDERS, LOST)]
    assert f"--backup {first.id}" in orders.hint
    accept(store, orders)
    assert (check(store), len(store.ids())) == ([users], 4)
    assert prune(store) == [second.id, third.id, last.id]
    accept(store, users)
    assert (check(store), prune(store)) == ([], [last.id])


def test_the_command_of_an_earlier_warning_accepts_no_later_loss(store: Store) -> None:
    back_up(store, 3, orders=9000)
    second = back_up(store, 2, orders=2000)
    (earlier,) = check(store)
    back_up(store, 1, orders=10)
    assert set(check(store)[0].items) > set(earlier.items)
    accept(store, earlier)
    (finding,) = check(store)
    assert (finding.id, prune(store)[0]) == (LOST, second.id)


@pytest.mark.parametrize("options", ["shop.typo", "store", "shop.orders --dry-run", "shop.orders --keep-last 1"])
def test_a_mistake_or_a_dry_run_accepts_nothing(store: Store, options: str) -> None:
    play(store, 9000, 20)
    result = command("prune", store, "--accept-loss", "shop.*", "--accept-loss", *options.split())
    assert (result.exit_code == 0) == ("--dry-run" in options)
    assert len(read(store).unaccepted) == 1


def test_a_name_does_not_accept_the_losses_of_two_sites(store: Store) -> None:
    for site in ("test", "other"):
        back_up(store, 2, site=site, orders=9000)
        back_up(store, 1, site=site, orders=20)
    assert (
        "matches losses of several sites: other, test" in command("prune", store, "--accept-loss", "shop.orders").output
    )


def test_a_table_that_fills_again_ends_the_warning_but_not_the_protection(store: Store) -> None:
    good, small, _, last = play(store, 9000, 20, 8000, 9500)
    assert [(finding.id, finding.severity) for finding in check(store)] == [(UNACCEPTED, "note")]
    assert prune(store) == [good.id, small.id, last.id]
    shutil.rmtree(store.root / "losses")
    assert prune(store) == [good.id, small.id, last.id]


def test_a_dropped_table_is_a_loss_and_one_that_could_not_be_read_is_none(store: Store) -> None:
    back_up(store, 3, orders=9000)
    made(store, 2, database={"holds": [USERS], "lacks": {ORDERS: "it is corrupt"}})
    assert check(store) == []
    back_up(store, 1)
    assert [finding.subject for finding in check(store)] == [ORDERS]


def test_a_volatile_item_loses_nothing(store: Store) -> None:
    *_, last = play(store, 9000, 0)
    assert check(store, ["shop.ord*"]) == []
    read(store, ["shop.ord*"]).keep(store)
    assert prune(store) == [last.id]


def test_calling_an_item_volatile_releases_no_copy(store: Store) -> None:
    good, _ = play(store, 9000, 20)
    read(store).keep(store)
    assert [finding.id for finding in check(store, ["shop.orders"])] == [UNACCEPTED]
    read(store, ["shop.orders"]).keep(store)
    assert good.id in prune(store)


@pytest.mark.parametrize("mishap", ["refuted", "removed by an earlier release"])
def test_an_older_copy_stands_in(store: Store, mishap: str) -> None:
    older, good, *_ = play(store, 9000, 9000, 20, 9000)
    read(store).keep(store)
    if mishap == "refuted":
        keep_proofs(good, "record", {"database": ProofResult.DIFFERS})
    else:
        shutil.rmtree(good.directory)
    assert prune(store)[0] == older.id
    assert f"--backup {older.id}" in check(store)[0].hint


def test_a_damaged_copy_from_before_a_loss_stays(store: Store) -> None:
    _, good, _ = play(store, 9000, 9000, 20)
    read(store).keep(store)
    (good.directory / "manifest.json").write_text("{")
    assert "before the loss of shop.orders" in command("prune", store, "--keep-last", 1, "--yes", "--damaged").output
    assert good.id in store.ids()


@pytest.mark.parametrize("damage", [(b"{", b""), (b'"format":1', b'"format":2'), (b'"losses"', b'"l\xffsses"')])
def test_a_ledger_that_cannot_be_read_keeps_all_backups_of_its_site(store: Store, damage: tuple[bytes, bytes]) -> None:
    own = [backup.id for backup in play(store, 10, 10, 10)]
    _, other = (back_up(store, days, site="other") for days in (9, 8))
    read(store).keep(store)
    path = store.root / "losses/test.json"
    path.write_bytes(path.read_bytes().replace(*damage))
    assert prune(store, "--last-copies") == [other.id, *own]
    assert [finding.id for finding in check(store)] == ["backup.losses-unreadable"]


def test_a_vanished_store_is_a_problem_until_it_is_accepted(store: Store) -> None:
    ledger = read(store)
    ledger.vanished = VanishedStore("RECORD", datetime.now(UTC))
    ledger.keep(store)
    (finding,) = check(store)
    assert (finding.id, finding.severity) == ("backup.store-lost", "problem")
    accept(store, finding)
    assert check(store) == []


def test_a_restore_is_warned_only_of_what_it_selects(store: Store) -> None:
    good, last = play(store, 9000, 20)
    assert store.passed_over(last, ["database"], {"database": USERS.__eq__}) == []
    assert good.id in store.passed_over(last, ["database"], {"database": ORDERS.__eq__})[0]


def test_a_ledger_of_format_1_is_read(store: Store) -> None:
    (store.root / "losses").mkdir()
    shutil.copy(Path(__file__).parents[2] / "payloads/backups/losses-1.json", store.root / "losses/test.json")
    ledger = read(store)
    assert [(loss.name, bool(loss.recovered)) for loss in ledger.unaccepted] == [
        ("shop.jobs", True),
        ("shop.orders", False),
    ]
    assert ledger.ranges["database"][ORDERS].last == {"rows": 20}
    assert (len(ledger.losses), ledger.volatile, bool(ledger.vanished)) == (3, ("shop.tmp_*",), True)
