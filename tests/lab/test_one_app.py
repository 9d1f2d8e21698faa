"""One app with secret files on the nodes, from its deployment to its retirement."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import GateRefused, StepFailed
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.support.lab.chapters import Operate, changed

pytestmark = pytest.mark.long(part="chapters")

APP, DIRECTORY = "/vault/web", "/etc/runbook/app_vault_web"
KEY = {"KEY": {"secret": "env:VAULT_KEY"}}


@pytest.fixture
def marathon(site: Site, operate: Operate) -> Iterator[Marathon]:
    with Marathon.of(site) as client:
        yield client
    operate("app", app=APP, action="retire")


def read_files(site: Site) -> set[str]:
    """Return the different contents of the app's directory on the slaves."""
    with Hosts.of(site, "mesos_slave") as hosts:
        return {output.stdout for output in hosts.run(f"cat {DIRECTORY}/*").values()}


def test_secret_files_follow_their_app(
    operate: Operate, site: Site, marathon: Marathon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def declare(**fields: Any) -> Path:
        docker = {"image": site.image("userland").tag, "parameters": [{"key": "user", "value": "1000"}]}
        app = {"cmd": 'cat "$KEY_FILE" >/dev/null && exec sleep 1000', "cpus": 0.01, "mem": 16, "secretFiles": KEY}
        apps = {APP[1:]: {**app, "container": {"type": "DOCKER", "docker": docker}, **fields}}
        return changed(site.file, tmp_path, apps=apps)

    def list_tasks() -> list[str]:
        return [task["id"] for task in marathon.tasks(APP)]

    monkeypatch.setenv("VAULT_KEY", "the-first-key")
    file = declare()
    operate("app", file, yes=False, app=APP)
    first_tasks = list_tasks()
    assert read_files(site) == {"the-first-key"}
    assert operate("app", file, "verify", app=APP).outcome == "ok"

    monkeypatch.setenv("VAULT_KEY", "the-second-key")
    drift = operate(5, file, "verify").steps("would change")
    assert {f"file {DIRECTORY}/KEY", f"app {APP}"} <= {step for _, step in drift}
    with pytest.raises(GateRefused, match="change-app"):
        operate("app", file, yes=False, app=APP)
    assert (read_files(site), list_tasks()) == ({"the-first-key"}, first_tasks)
    operate("app", file, app=APP)
    assert read_files(site) == {"the-second-key"}
    assert list_tasks() not in ([], first_tasks)

    with Hosts.of(site, "mesos_slave") as hosts:  # as if a run had ended between the files and the restart
        hosts.run_checked(f"touch -d '+1 minute' {DIRECTORY}/KEY")
        assert list(operate("app", file, "verify", app=APP).steps("would change")) == [("marathon", f"app {APP}")]

    stuck = marathon.put(marathon.app(APP) | {"cpus": 1000})
    assert stuck.deployment in [item["id"] for item in marathon.deployments()]
    operate("app", file, app=APP, action="revert")
    assert (marathon.app(APP)["cpus"], marathon.app(APP)["deployments"]) == (0.01, [])

    operate("app", declare(secretFiles={}, cmd="exec sleep 1000"), app=APP)
    assert read_files(site) == {""}
    with pytest.raises(StepFailed, match=f"lacks KEY in {DIRECTORY}"):
        operate("app", file, app=APP, action="revert")

    operate("app", declare(), app=APP)
    assert "-key" not in str([marathon.definition_at(APP, version) for version in marathon.versions(APP)])
    operate("app", app=APP, action="retire")
    assert (marathon.find(APP), read_files(site)) == (None, {""})
    records = [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()]
    assert not any(b"the-first-key" in text or b"the-second-key" in text for text in records)
