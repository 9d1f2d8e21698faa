"""`from runbook import …`: the import changes nothing, and each name has an example that runs."""

import gc
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import runbook
from runbook.engine.applying.fetching import script_of
from runbook.errors import ApplyFailed, RunbookError
from runbook.hosts.facts.host import batches_of
from runbook.records import notification
from runbook.services.common.http import client as http
from runbook.site import settings
from tests.support.hosts.local import write_program
from tests.support.hosts.loopback import Fleet
from tests.support.running.own_directory import DOCS, blocks, write_site

EXAMPLES = blocks(DOCS / "how-to/add-a-step.md", "python")[3:]
"""The examples of the public interface. tests/unit/own/test_own.py runs the step and the chapter before them."""
NOTEBOOK = blocks(DOCS / "how-to/add-a-step.md", "python")[0]
"""tests/lab/test_own_procedure.py runs it."""


@pytest.fixture
def names() -> dict[str, Any]:
    """What the examples define."""
    defined: dict[str, Any] = {"__name__": __name__}
    exec(compile("\n".join(EXAMPLES), "add-a-step.md", "exec", dont_inherit=True), defined)
    return defined


def test_import_loads_and_patches_nothing() -> None:
    code = (
        "import sys, typing, importlib; before = set(sys.modules); import runbook; print(*set(sys.modules) - before)\n"
        "from runbook import File, quote; print(sys.modules.get('rfc3987_syntax', 'importable'))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["runbook", "importable"]


def test_every_name_is_used_in_an_example() -> None:
    code = re.sub(r"(?m)^from .*$", "", "\n".join([NOTEBOOK, *EXAMPLES]))
    assert [name for name in runbook.__all__ if not re.search(rf"\b{name}\b", code)] == []
    assert all(getattr(runbook, name) for name in runbook.__all__)
    assert set(runbook.__all__) <= set(dir(runbook))
    with pytest.raises(AttributeError, match="Chapters"):
        _ = runbook.Chapters


def test_examples_of_steps_are_valid(names: dict[str, Any]) -> None:
    for step in names["STEPS"]:
        scripts = "".join(map(script_of, batches_of(step.needed_facts)))
        assert subprocess.run(["sh", "-n"], input=scripts, text=True).returncode == 0, step.label


def test_example_of_a_fact_has_three_answers_and_plans_a_step(names: dict[str, Any], fleet: Fleet) -> None:
    getent = "case $2 in (shop) echo shop:x:1:1::/srv:/bin/sh;; (gone) exit 2;; (*) echo broken >&2; exit 1;; esac"
    write_program(fleet["node1"].home / "bin", "getent", getent)
    with fleet.hosts(runbook.Mode.PLAN) as hosts:
        logins = [names["describe_login"](hosts.reading("node1"), user) for user in ("shop", "gone", "other")]
        (planned,) = hosts.apply([names["NoLogin"]()])
    assert logins == ["logs in with /bin/sh", "no such user", "unknown: broken"]
    assert planned.diff == "-shell: /bin/sh\n+shell: /sbin/nologin\n"


def test_examples_run(names: dict[str, Any], fleet: Fleet, working_directory: Path) -> None:
    site, log = write_site(fleet, working_directory / "site.yml"), fleet["node1"].home / "app.log"
    assert names["drift"](site) == ["node1: set target"]
    with pytest.raises(ApplyFailed, match="the shop is not installed"):
        names["Shop"].open(site, "apply", approve_all=True).release()

    log.write_text("a line\n")
    shop = names["Shop"].open(site, "apply", approve_all=True)
    assert shop.release().changed
    assert shop.searches().holds
    assert list(shop.earlier().frame["host"]) == ["node1"]
    shop.finish()
    assert (log.read_text(), names["drift"](site)) == ("", [])

    relaunch = names["Relaunch"].open(site, "apply", approve_all=True, hosts="node1")
    assert list(relaunch.relaunch().frame["summary"]) == ["switch it on"]
    relaunch.finish()

    write_site(fleet, site, "own: {shop: {least_hosts: 2}}")
    with pytest.raises(RunbookError, match="too few hosts"):
        names["Shop"].open(site)


def test_options_reach_kernels_without_the_environment_of_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(settings.KEY, "of the environment")
    with settings.given(settings.KEY, "of the option"), settings.given(notification.VARIABLE, None):
        assert settings.signing().key == settings.environment()[settings.KEY] == "of the option"
        assert subprocess.check_output(["printenv", settings.KEY], text=True) == "of the environment\n"
    with settings.override(settings.KEY, "overridden"):
        assert settings.signing().key == "overridden"
    assert settings.signing().key == "of the environment"


def test_only_the_main_thread_pauses_the_garbage_collector(monkeypatch: pytest.MonkeyPatch) -> None:
    switched: list[str] = []
    monkeypatch.setattr(gc, "disable", lambda: switched.append("off"))
    monkeypatch.setattr(gc, "enable", lambda: switched.append("on"))
    large = b'"' + b"x" * (2 << 20) + b'"'
    with ThreadPoolExecutor(1) as pool:
        pool.submit(http._decode_json, large).result()
    http._decode_json(b"{}")
    assert switched == []
    http._decode_json(large)
    assert switched == ["off", "on"]
