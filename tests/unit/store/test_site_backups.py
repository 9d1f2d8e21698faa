"""The section `backups` of a site in the commands, and the rules of `prune` beyond those of restic."""

import json
import shutil
from pathlib import Path
from typing import Any

import pyrage
import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.cluster.causes.thresholds import Thresholds
from runbook.errors import ParameterError
from runbook.operations.backup.arguments import BackupSource
from runbook.operations.backup.saving import BackUp
from runbook.operations.bundle.archive import Member
from runbook.operations.bundle.screening import require_no_secrets
from runbook.site import Site
from runbook.site.arguments import validated
from runbook.store import Store
from runbook.store.proofs import ProofResult, keep_proofs
from tests.support.doubles.marathon import parameters
from tests.support.samples.backups import CORRUPT, DEAD, DROPPED, WHOLE, command, made

KEY = pyrage.x25519.Identity.generate()


@pytest.fixture
def store(tmp_path: Path) -> Store:
    return Store.create(tmp_path / "store")


def site_file(store: Store, **backups: object) -> Path:
    """Write parameters beside the store, which is not in the current directory."""
    (store.root.parent / "key").write_text(str(KEY))
    (store.root.parent / "key.pub").write_text(str(KEY.to_public()))
    stated = {"store": "store", "recipients": ["key.pub"], "identity": "key"} | backups
    path = store.root.parent / "site.yml"
    path.write_text(f"{parameters(5)}backups: {json.dumps(stated)}\n")
    return path


def backup(*words: object) -> Result:
    return CliRunner().invoke(main, ["backup", *map(str, words)], catch_exceptions=False)


def saving(file: Path, **given: object) -> BackUp.Arguments:
    operation = BackUp(Site.load(file))
    operation.configure(**given)
    return operation.arguments


# defaults


def test_paths_are_relative_to_the_parameter_file(store: Store) -> None:
    file = site_file(store)
    source = validated(BackupSource, {}, Site.load(file))
    assert (source.directory, source.identities) == (str(store.root), (str(file.with_name("key")),))
    assert (saving(file).directory, saving(file).recipients) == (str(store.root), (str(file.with_name("key.pub")),))
    assert validated(Thresholds, {}, Site.load(file)).backups == str(store.root)


def test_options_take_precedence(store: Store) -> None:
    file = site_file(store)
    source = validated(BackupSource, {"directory": "copy", "identities": "mine"}, Site.load(file))
    assert (source.directory, source.identities) == ("copy", ("mine",))
    given = saving(file, directory="copy", unencrypted=True, data="shop")
    assert (given.directory, given.recipients, given.data) == ("copy", (), ("/shop",))


@pytest.mark.parametrize(
    ("backups", "given", "is_saved"),
    [
        ({}, {}, True),
        ({"data": ["wiki"]}, {}, True),
        ({}, {"only": "apps"}, False),
        ({}, {"without": "data"}, False),
        ({"exclude": ["data"]}, {}, False),
        ({"exclude": ["data"]}, {"data": "wiki"}, True),
    ],
)
def test_data_is_saved_unless_it_is_left_out(
    store: Store, backups: dict[str, object], given: dict[str, str], is_saved: bool
) -> None:
    operation = BackUp(Site.load(site_file(store, **backups)))
    operation.configure(**given)
    assert ("data" in operation._chosen) is is_saved


def test_without_a_store_the_parameter_is_named(store: Store) -> None:
    file = site_file(store)
    file.write_text(parameters(5))
    with pytest.raises(ParameterError, match=r"not named\n.*`backups\.store`"):
        saving(file)
    result = backup("verify", file)
    assert (result.exit_code, "backups.store: the directory of the backups is not named" in result.output) == (2, True)


def test_a_public_key_is_no_secret_for_a_bundle(store: Store) -> None:
    ssh = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHsKLqeplhpW+uObz5dvMgjz1OxfM/XXUB+VHtZ6isGN me@example.org"
    content = site_file(store, recipients=[str(KEY.to_public()), ssh]).read_bytes()
    assert require_no_secrets([Member("parameters/site.yml", "", len(content), lambda: [content])]) is None


def test_a_site_stands_for_its_own_backups(store: Store) -> None:
    own, other = made(store, 2, database=WHOLE), made(store, 1, site="test-2", database=WHOLE)
    file = site_file(store)
    for words in (["list"], ["verify"], ["extract", "--only", "database", "--to", store.root.with_name("out")]):
        output = backup(words[0], file, *words[1:]).output
        assert (own.id in output, other.id in output) == (True, False), output


# prune


def pruned(store: Store, *options: str) -> list[str]:
    result = command("prune", store, *options, "--yes")
    assert result.exit_code == 0, result.output
    return store.ids()


def test_the_rules_of_a_site_leave_other_sites_alone(store: Store) -> None:
    others = [made(store, days, site="test-2", database=WHOLE) for days in (9, 8, 3)]
    own = [made(store, days, database=WHOLE) for days in (3, 2, 1)]
    assert backup("prune", site_file(store, keep={"daily": 2, "within": "0d"}), "--yes").exit_code == 0
    assert store.ids() == sorted(item.id for item in [*others, *own[1:]])
    assert [item.faults() for item in others] == [{}] * 3  # one of them shared its file with the removed backup


def test_a_damaged_backup_of_another_site_stops_the_prune(store: Store) -> None:
    other, _ = (made(store, days, site="test-2", database=WHOLE) for days in (9, 8))
    for days in (2, 1):
        made(store, days, database=WHOLE)
    (other.directory / "manifest.json").write_text("{")
    result = backup("prune", site_file(store, keep={"last": 1}), "--yes", "--damaged")
    assert (result.exit_code, len(store.ids())) == (1, 4)


def test_an_option_replaces_only_its_own_rule(store: Store) -> None:
    made(store, 1, database=WHOLE)
    file = site_file(store, keep={"daily": 7, "weekly": 4, "monthly": 12})
    data = json.loads(backup("prune", file, "--keep-daily", 2, "--keep-weekly", 0, "--dry-run", "--json").stdout)
    assert data["rules"] == {"daily": 2, "monthly": 12, "within": "7d"}


@pytest.mark.parametrize(
    "options",
    [
        "--yes",
        "--yes --keep-daily 0",
        "--yes --keep-daily -2",
        "--yes --keep-within 2",
        "--yes --keep-within 0d",
        "--keep-last 1 --json",
    ],
)
def test_without_a_valid_rule_nothing_is_removed(store: Store, options: str) -> None:
    for days in (2, 1):
        made(store, days, database=WHOLE)
    for place in (store.root, site_file(store)):
        assert (backup("prune", place, *options.split()).exit_code, len(store.ids())) == (2, 2)


def test_an_age_alone_still_prunes_every_site_of_a_directory(store: Store) -> None:
    made_for = {site: [made(store, days, site=site, database=WHOLE) for days in (9, 2, 1)] for site in ("a", "b")}
    assert pruned(store, "--keep", "5d") == sorted(item.id for own in made_for.values() for item in own[1:])


@pytest.mark.parametrize(
    "later",
    [{"apps": {}}, {"apps": {}, "database": DEAD}, {"apps": {}, "database": CORRUPT}, {"apps": {}, "database": WHOLE}],
    ids=["one part", "failed part", "lacking", "refuted"],
)
def test_a_partial_backup_does_not_take_the_place_of_a_whole_one(store: Store, later: dict[str, Any]) -> None:
    _, whole = (made(store, days, apps={}, database=WHOLE) for days in (4, 3))
    partial, newest = made(store, 2, **later), made(store, 1, apps={}, database=WHOLE)
    if later.get("database") == WHOLE:
        keep_proofs(partial, "record", {"database": ProofResult.DIFFERS})
    assert f"{whole.id} is kept: last (for database)" in command("prune", store, "--keep-last=2", "--dry-run").output
    assert pruned(store, "--keep-last", "2") == [whole.id, partial.id, newest.id]


def test_what_a_restore_saved_stays_as_long_as_an_older_backup(store: Store) -> None:
    first = made(store, 3, database=WHOLE)
    undo, newest = made(store, 2, before=first.id, database=WHOLE), made(store, 1, database=WHOLE)
    assert pruned(store, "--keep-last", "2") == [first.id, undo.id, newest.id]
    assert pruned(store, "--keep-last", "1") == [newest.id]


@pytest.mark.parametrize("option", ["--dry-run", "--yes"])
def test_json_has_each_decision(store: Store, option: str) -> None:
    old, last_copy = (made(store, days, database=WHOLE) for days in (3, 2))
    made(store, 1, database=DROPPED)
    data = json.loads(command("prune", store, "--keep-last", 1, "--json", option).stdout)
    decisions = [(item["keep"], item["rules"], item["last_copies"]) for item in data["backups"]]
    assert decisions[:2] == [(False, [], []), (True, [], ["database: table shop.orders"])]
    assert decisions[2][:2] == (True, ["last"])
    is_removed = option == "--yes"
    assert (data["remove"], data["freed_bytes"] > 0, old.id not in store.ids()) == ([old.id], is_removed, is_removed)
    assert last_copy.id in store.ids()


def test_the_names_to_remove_are_bare_below_a_heading(store: Store) -> None:
    old, _ = (made(store, days, database=WHOLE) for days in (2, 1))
    result = command("prune", store, "--keep-last", 1, "--dry-run")
    assert result.stdout == f"{old.id}\n"
    assert f"\nto remove:\n{old.id}\n" in result.output


def test_the_oldest_backup_is_kept_for_a_reason_of_its_own(store: Store) -> None:
    oldest, newest = (made(store, days, database=WHOLE) for days in (1, 1))
    output = command("prune", store, "--keep-yearly", 3, "--dry-run").output
    assert f"{oldest.id} is kept: oldest yearly\n{newest.id} is kept: yearly\noldest: a rule also" in output


@pytest.mark.parametrize(("period", "words"), [("30m", "30 months"), ("1y0m2w1d36H", "1 year 2 weeks 1 day 36 hours")])
def test_a_period_is_spelled_out(store: Store, period: str, words: str) -> None:
    assert f"keep: within {words};" in command("prune", store, "--keep-within", period, "--dry-run").output


# list


def test_the_list_names_what_is_not_proved(store: Store) -> None:
    made(store, 2, apps={})
    keep_proofs(made(store, 1, database=WHOLE, znodes={}), "record", {"znodes": ProofResult.EQUAL})
    output = command("list", store).output
    assert ("none for these parts" in output, ": znodes; not proved yet: database" in output) == (True, True), output


def test_before_the_first_backup_the_hint_needs_no_path(store: Store) -> None:
    file = site_file(store)
    shutil.rmtree(store.root)
    output = backup("list", file).output
    assert (f"runbook backup {file}" in output, "--to" in output) == (True, False)
