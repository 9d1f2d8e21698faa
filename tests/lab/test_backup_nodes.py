"""Back up the running cluster, delete an app, and get it back."""

from pathlib import Path

import pyrage
import pytest

from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App
from runbook.site import Site
from tests.support.lab.chapters import Operate

pytestmark = pytest.mark.long(part="backups")

APP: App = {"id": "/backed-up", "cmd": "sleep 3600", "cpus": 0.01, "mem": 16, "env": {"TOKEN": "only-in-marathon"}}


def test_a_deleted_app_is_restored(operate: Operate, site: Site, tmp_path: Path) -> None:
    key = pyrage.x25519.Identity.generate()
    (tmp_path / "key").write_text(str(key))
    directory = str(tmp_path / "backups")
    with Marathon.of(site) as marathon:
        try:
            follow(marathon, marathon.put(APP))
            operate("backup", directory=directory, recipients=str(key.to_public()), only="apps,mesos,parameters")
            follow(marathon, marathon.delete(APP["id"]))
            source = {"directory": directory, "identities": str(tmp_path / "key"), "apps": APP["id"]}
            journal = operate("restore", yes=False, **source)
            assert list(journal.steps("changed")) == [("marathon", "app /backed-up")]
            assert "only-in-marathon" not in str(journal)
            restored = marathon.app(APP["id"])
            assert (restored["env"], restored["tasksRunning"]) == (APP["env"], 1)
            assert operate("restore", mode="verify", **source).statuses == {"ok": 1}
        finally:
            if marathon.find(APP["id"]):
                follow(marathon, marathon.delete(APP["id"], force=True))
