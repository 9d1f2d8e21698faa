"""Chapters 4 and 5 on nodes with a group of three dependent apps from a file, and no app of the document."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.support.lab.chapters import Operate, changed

pytestmark = pytest.mark.long(part="chapters")

APPS = ("/store/db", "/store/api", "/store/web")


@pytest.fixture
def own_site(operate: Operate, site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setattr("runbook.run.chapter.Chapter.repeats_drills", True)  # an earlier test may have run them
    small = {"cmd": "exec sleep 1000", "cpus": 0.01, "mem": 16}
    container = site.apps["centos-marathon"]["container"]
    apps = [
        {"id": "web", "dependencies": ["api"], "container": container, **small},
        {"id": "api", "dependencies": ["../db"], "env": {"MODE": "live"}, **small},
        {"id": "db", **small},
    ]
    (tmp_path / "store.json").write_text(json.dumps({"id": "/store", "apps": apps}))
    file = changed(site.file, tmp_path, app_files=["store.json"])
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"apps": {}}))
    yield file
    with Marathon.of(site) as marathon:
        for name in filter(marathon.find, reversed(APPS)):
            follow(marathon, marathon.delete(name, force=True))


def test_a_group_is_rolled_out_in_order_and_verified(operate: Operate, site: Site, own_site: Path) -> None:
    with Marathon.of(site) as marathon:
        before = {app["id"]: app["version"] for app in marathon.apps()}
        four, five = (operate(chapter, own_site, yes=False) for chapter in (4, 5))
        after = {app["id"]: app["version"] for app in marathon.apps()}
        assert [step for journal in (four, five) for _, step in journal.steps("changed")] == [f"app {n}" for n in APPS]
        assert after == before | {name: after[name] for name in APPS}, "no other app is changed, or left behind"
        assert all(check["holds"] for journal in (four, five) for check in journal.having("check"))
        assert "of runbook-temporary." in four.check("a task that crashes comes back")["evidence"]
        assert five.check("prints the time")["holds"]

        assert operate(5, own_site, "verify").outcome == "ok"
        follow(marathon, marathon.put(marathon.app("store/api") | {"env": {"MODE": "test"}}))
        drift = operate(4, own_site, "verify").steps("would change")
        assert [(step, event["summary"]) for (_, step), event in drift.items()] == [
            ("app /store/api", 'env.MODE: "test" -> "live"; restarts 1 task')
        ]
