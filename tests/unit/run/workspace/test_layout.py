"""`runbook init`: a new working directory, and its upgrade."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook._util.paths import MANIFEST
from runbook.cli import main
from runbook.errors import ParameterError, RunbookError
from runbook.run.workspace import layout
from runbook.site import Site

HOSTS = ("a=192.0.2.11", "db.example.org", "192.0.2.13", "192.0.2.14")


def create(directory: Path, *hosts: str, name: str = "mine") -> Path:
    return layout.create(directory, name, hosts or HOSTS, "deploy", "~/.ssh/known_hosts")


def test_parameters_are_valid_and_commented(tmp_path: Path) -> None:
    path = create(tmp_path)
    site = Site.load(path)
    assert [(host.name, host.address) for host in site.hosts] == [
        ("a", "192.0.2.11"),
        ("db", "db.example.org"),
        ("node3", "192.0.2.13"),
        ("node4", "192.0.2.14"),
    ]
    assert [len(site.having(role)) for role in ("zookeeper", "mesos_slave", "registry")] == [3, 4, 1]
    assert (site.ssh.user, site.ssh.become) == ("deploy", "sudo")
    assert {"mysql", "registry"} <= set(site.images)
    assert "# a host whose key is not listed is refused" in path.read_text()


@pytest.mark.parametrize("count", [1, 2])
def test_few_hosts_have_one_member(tmp_path: Path, count: int) -> None:
    site = Site.load(create(tmp_path, *HOSTS[:count]))
    assert len(site.having("zookeeper")) == len(site.having("mesos_master")) == 1


@pytest.mark.parametrize("name", ["null", "12", "a: b", "no name"])
def test_scalars_are_read_back_as_strings(tmp_path: Path, name: str) -> None:
    text = layout.parameters(name, HOSTS, "root", "~/known hosts")
    assert f"name: {json.dumps(name)} #" in text
    assert 'known_hosts: "~/known hosts"' in text


def test_refused_values_leave_nothing_behind(tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match=r"command line: hosts\[0\]\.address: '192\.0\.2\.999' is neither"):
        create(tmp_path / "new", "192.0.2.999")
    assert not (tmp_path / "new").exists()


def test_own_parameters_cannot_replace_the_example(tmp_path: Path) -> None:
    with pytest.raises(RunbookError, match="the name is taken"):
        create(tmp_path, name="example")
    assert list(tmp_path.iterdir()) == []


def test_second_init_is_refused(tmp_path: Path) -> None:
    create(tmp_path)
    with pytest.raises(RunbookError, match="already initialized") as error:
        create(tmp_path, name="other")
    assert error.value.hint == f"run: runbook init --upgrade {tmp_path}"


def test_upgrade_keeps_what_the_user_changed(tmp_path: Path) -> None:
    mine = create(tmp_path)
    own, changed, old = (
        mine.read_text(),
        tmp_path / "notebooks/01_zookeeper.ipynb",
        tmp_path / "notebooks/05_docker.ipynb",
    )
    newest = changed.read_bytes()
    changed.write_text("my notes")
    (tmp_path / ".gitignore").write_text("mine")
    assert layout.upgrade(tmp_path) == []  # this version has no newer notebooks
    assert changed.read_text() == "my notes"

    manifest = json.loads((tmp_path / MANIFEST).read_text())  # as if an older version had been installed
    old.write_text("old")
    manifest["files"] |= {"notebooks/01_zookeeper.ipynb": "0" * 64, "notebooks/05_docker.ipynb": layout.sha256(b"old")}
    (tmp_path / MANIFEST).write_text(json.dumps(manifest))
    (note,) = layout.upgrade(tmp_path)
    assert note == f"{changed}: you changed this file; your version is changed-01_zookeeper.ipynb"
    assert changed.read_bytes() == newest
    assert changed.with_name("changed-01_zookeeper.ipynb").read_text() == "my notes"
    assert old.read_text() != "old"
    assert not old.with_name("changed-05_docker.ipynb").exists()
    assert mine.read_text() == own
    assert (tmp_path / ".gitignore").read_text() == "mine"


def test_command_prints_what_to_run_next(tmp_path: Path) -> None:
    directory = tmp_path / "My cluster"
    result = CliRunner().invoke(main, ["init", str(directory), "--hosts", "192.0.2.11"])
    assert result.exit_code == 0, result.output
    assert result.output.splitlines()[-1] == f"next: cd '{directory}' && runbook check parameters/my-cluster.yml"
    assert CliRunner().invoke(main, ["init", str(directory), "--upgrade"]).exit_code == 0
    assert f"runbook init --upgrade '{directory}'" in CliRunner().invoke(main, ["init", str(directory)]).output


def test_without_hosts_the_directory_is_ready_for_adopt(tmp_path: Path) -> None:
    result = CliRunner().invoke(main, ["init", str(tmp_path)])
    assert (result.exit_code, "runbook adopt HOST" in result.output) == (0, True)
    assert [path.name for path in tmp_path.glob("parameters/*.yml")] == ["example.yml"]
    assert (tmp_path / "notebooks/operations").is_dir()


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--upgrade", "not a working directory"),
        ("--user=ops", "name the hosts with --hosts, or remove --user"),
        ("--install", "add --timers SITE"),
    ],
)
def test_a_mistaken_init_creates_nothing(tmp_path: Path, option: str, message: str) -> None:
    result = CliRunner().invoke(main, ["init", str(tmp_path / "new"), option])
    assert (result.exit_code > 0, message in result.output, (tmp_path / "new").exists()) == (True, True, False)
