"""Tables about MySQL."""

import pytest

from runbook.errors import LoginRefused
from runbook.services.mysql import tables
from runbook.services.mysql.checks import ClientAnswer, Placement
from runbook.services.mysql.client import MySqlCatalog
from tests.support.samples.mysql_site import PASSWORD, SECRETS, site

SHOWN = MySqlCatalog("10.11.6", ("BucketList", "mysql"), {"mysql": ("user", "db"), "BucketList": ()})


def test_databases_are_compared_by_client() -> None:
    clients = [
        ClientAnswer("root", "", "root", SHOWN),
        ClientAnswer("test", "", "test", MySqlCatalog("10.11.6", ("BucketList",))),
    ]
    frame = tables.databases_table(clients).cells
    assert frame.to_dict("list") == {"Database": ["BucketList", "mysql"], "root": ["✓", "✓"], "test": ["✓", "–"]}
    with pytest.raises(LoginRefused):
        tables.databases_table([*clients, ClientAnswer("x", "", "x", LoginRefused("refused"))])


def test_database_without_tables_has_a_row() -> None:
    table = tables.tables_table(SHOWN)
    assert table.caption == "show tables from mysql and BucketList"
    assert list(table.frame["table"]) == ["user", "db", "(none)"]


def test_connection_shows_references_and_no_passwords(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in SECRETS.items():
        monkeypatch.setenv(name, value)
    table = tables.connection_table(site(), Placement("mysql.1", "node2", "198.51.100.12", 8500, "healthy"))
    assert "env:TEST_MYSQL" in table.frame.to_string()
    assert PASSWORD not in table.frame.to_string()
    outside = tables.connection_table(site(), Placement("mysql.1", "node2", "198.51.100.12", 31000, "healthy"))
    notes = [str(found.frame.set_index("for").loc["port", "note"])[0] for found in (table, outside)]
    assert notes == ["✓", "✗"]
