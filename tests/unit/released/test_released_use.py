"""Programs, files and command lines of earlier releases keep their meaning, which no snapshot of names shows."""

from __future__ import annotations

import importlib
import pickle
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from rehearsal import cluster
from rehearsal.errors import LabError
from runbook.cli import main
from runbook.errors import ParameterError, RunbookError
from runbook.site import Site

errors: Any = importlib.import_module("runbook.errors")  # type checkers do not see the old names


def site(text: str) -> Site:
    return Site.parse(f"name: x\nhosts: [{{name: a, address: 127.0.0.1, roles: [docker]}}]\n{text}", Path("x.yml"))


def test_remedy_is_the_hint_of_every_error() -> None:
    kinds: list[Any] = [
        kind for kind in vars(errors).values() if isinstance(kind, type) and issubclass(kind, Exception)
    ]
    kinds.remove(ParameterError)
    assert len(kinds) > 50
    for kind in kinds:
        with pytest.warns(DeprecationWarning, match="remedy .* use hint") as warned:
            error = kind("broken", remedy="repair it")
        assert warned[0].filename == __file__
        assert str(pickle.loads(pickle.dumps(error))) == "broken\n  hint: repair it"


def test_remedy_is_the_hint_of_a_problem() -> None:
    with pytest.deprecated_call():
        problem = errors.Problem(Path("x.yml"), 3, "name", "wrong", remedy="correct it")
    with pytest.deprecated_call():
        assert problem.remedy == "correct it"
    assert ParameterError.of(Path("x.yml"), "name", "wrong", "correct it", line=3).problems == (problem,)


def test_a_failure_of_the_old_lab_is_caught_under_all_its_names(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise LabError("no engine", "start it")

    monkeypatch.setattr(cluster, "attach", fail)
    with pytest.deprecated_call(), pytest.raises(errors.LabError, match="no engine\n  hint: start it") as raised:
        importlib.import_module("runbook.lab").attach()
    assert isinstance(raised.value, RunbookError)
    assert isinstance(raised.value, LabError)


def test_an_argument_without_effect_warns(monkeypatch: pytest.MonkeyPatch) -> None:
    docker = importlib.import_module("runbook._released.docker")
    monkeypatch.setattr(docker, "apply_with_restarts", lambda *_: None)
    with pytest.warns(UserWarning, match="deadline of restart_gently has no effect"):
        docker.restart_gently(None, [], deadline=5)


@pytest.mark.parametrize("key", ["/a", "a"])
def test_an_app_is_found_with_and_without_its_slash(key: str) -> None:
    apps = pickle.loads(pickle.dumps(site("apps: {/a: {cmd: x}}").apps))
    assert key in apps
    assert apps[key] == apps.get(key) == {"cmd": "x"}
    assert list(apps) == ["a"]
    assert "/b" not in apps


@pytest.mark.parametrize("limit", ["hosts: [a]", "until: 2020-01-01", f"plan: {'a' * 64}"])
def test_a_name_is_in_the_approvals_unless_its_approval_is_limited(limit: str) -> None:
    approvals: Any = site(f"approvals: [kill-task, {{gate: restart-docker, {limit}}}]").approvals
    assert [gate for gate in ("kill-task", "restart-docker", "upgrade") if gate in approvals] == ["kill-task"]
    assert approvals[1] in approvals


def test_numbers_of_an_app_may_be_in_quotes() -> None:
    app = site('apps: {a: {cmd: "1", instances: "2", cpus: "0.5", mem: "64", ports: ["0"], env: {N: "3"}}}').apps["a"]
    assert app == {"cmd": "1", "instances": 2, "cpus": 0.5, "mem": 64, "ports": [0], "env": {"N": "3"}}


@pytest.mark.parametrize("text", ["010", "1,5", "2.5", "-1", "nan", "1_0", "", "9" * 5000], ids=lambda text: text[:4])
def test_quotes_make_no_wrong_number_right(text: str) -> None:
    with pytest.raises(ParameterError, match=r"x\.yml:3: apps\.a\.instances"):
        site(f'apps: {{a: {{cmd: x, instances: "{text}"}}}}')


@pytest.mark.parametrize(
    ("words", "output"),
    [("list --json", "[]\n"), ("prune --keep 1d", "nothing to remove\n"), ("query --json 'FROM records'", "[]\n")],
)
def test_a_missing_directory_has_no_records(
    words: str, output: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(main, f"record {words} later")
    assert (result.exit_code, result.stdout) == (0, output)
    assert "warning: the directory later does not exist" in result.stderr
    assert not Path("later").exists()
