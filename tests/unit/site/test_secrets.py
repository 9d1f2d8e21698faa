"""All secrets that cannot be resolved are reported at once, before any host is contacted."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import ParameterError
from runbook.overview import preflight
from runbook.run.chapter import Chapter
from runbook.run.open_chapter.opening import load_site
from runbook.secrets import redact
from runbook.site import Site
from runbook.site.rollout_secrets import check_rollout_secrets

TEXT = """\
name: demo
ssh: {user: me, become: sudo, become_password: "env:ABSENT_SUDO", known_hosts: none}
hosts:
  - {name: a, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry]}
  - name: b
    address: 127.0.0.2
    roles: [zookeeper, mesos_master, docker]
    ssh:
      become_password: file:absent
  - {name: c, address: 127.0.0.3, roles: [zookeeper, mesos_master, docker]}
apps:
  web:
    cmd: sleep 1
    env:
      A: {secret: "file:open"}
mysql:
  password: env:ABSENT_USER
  root_password: env:SHORT
registry:
  security: tls
  tls: {certificate: c, key: k, ca: a}
  user: u
  password: env:ABSENT_REGISTRY
images:
  mysql: {tag: "mysql:5.7.13", file: m.tar, sha256: @SUM@}
  registry: {tag: "registry:2.3.0", file: r.tar, sha256: @SUM@}
""".replace("@SUM@", repr("0" * 64))
SUDO = ["ssh.become_password", "hosts[1].ssh.become_password"]
ALL = [*SUDO, "apps.web.env.A", "mysql.password", "mysql.root_password", "registry.password"]


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "open").write_text("never-shown\n")
    (tmp_path / "open").chmod(0o644)
    monkeypatch.setenv("SHORT", "q#Z")
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "demo.yml"
    path.write_text(TEXT)
    return path


@pytest.mark.parametrize(
    ("chapters", "fields"),
    [
        (None, ALL),
        ({"0"}, SUDO),
        ({"1", "2", "3"}, SUDO),
        ({"4"}, [*SUDO, "apps.web.env.A"]),
        ({"5"}, [*SUDO, "apps.web.env.A"]),
        ({"6"}, [*SUDO, "mysql.password", "mysql.root_password"]),
        ({"7"}, [*SUDO, "registry.password"]),
        ({"8"}, [*SUDO, "registry.password"]),
    ],
)
def test_only_secrets_for_the_given_chapters_are_checked(
    file: Path, chapters: set[str] | None, fields: list[str]
) -> None:
    site = Site.load(file)
    problems = site.missing_secrets(chapters)
    assert [problem.field for problem in problems] == fields
    assert all(problem.line and problem.hint for problem in problems)
    with pytest.raises(ParameterError) as caught:
        site.check_secrets(chapters)
    assert caught.value.problems == tuple(problems)


@pytest.mark.parametrize(("chapter", "deploys"), [("7", True), ("8", False)])
def test_a_rollout_needs_the_secrets_of_the_apps_that_it_deploys(file: Path, chapter: str, deploys: bool) -> None:
    image = f"{Site.load(file).registry_address}/web:1"
    file.write_text(TEXT.replace("cmd: sleep 1", f"container: {{type: DOCKER, docker: {{image: '{image}'}}}}"))
    site = Site.load(file)
    with pytest.raises(ParameterError) as caught:
        check_rollout_secrets(site, [chapter])
    assert ("apps.web.env.A" in [problem.field for problem in caught.value.problems]) is deploys


def test_a_problem_has_line_and_reason_but_no_value(file: Path) -> None:
    text = "\n".join(map(str, Site.load(file).missing_secrets()))
    assert f"{file}:2: ssh.become_password: env:ABSENT_SUDO: " in text
    assert f"{file}:9: hosts[1].ssh.become_password: file:{file.parent}/absent: " in text
    assert f"{file}:15: apps.web.env.A: file:{file.parent}/open: " in text
    assert f"{file}:18: mysql.root_password: env:SHORT: " in text
    assert "never-shown" not in text
    assert "q#Z" not in text


def test_resolvable_secrets_are_not_reported(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (file.parent / "open").chmod(0o600)
    (file.parent / "absent").write_text("no longer absent\n")
    (file.parent / "absent").chmod(0o600)
    for name in ("ABSENT_SUDO", "ABSENT_USER", "ABSENT_REGISTRY", "SHORT"):
        monkeypatch.setenv(name, "long enough")
    assert Site.load(file).missing_secrets() == []


def test_secrets_of_absent_roles_are_not_needed(file: Path) -> None:
    file.write_text(TEXT.replace(", mesos_slave, marathon", "").replace(", docker, registry]", ", docker]"))
    assert [problem.field for problem in Site.load(file).missing_secrets()] == SUDO


def test_a_huge_file_is_not_read_as_a_secret(file: Path) -> None:
    with (file.parent / "absent").open("wb") as huge:
        huge.truncate(1 << 40)
    (file.parent / "absent").chmod(0o600)
    (problem,) = [problem for problem in Site.load(file).missing_secrets() if problem.field.startswith("hosts")]
    assert "65536 bytes" in problem.message


def test_a_rollout_without_its_secrets_leaves_no_record(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def begin(*_: object, **__: object) -> None:
        raise AssertionError("a record was begun")

    monkeypatch.setattr("runbook.records.record.begin", begin)
    notebooks = Path(__file__).parents[3] / "notebooks"
    for mode in ("plan", "apply", "verify"):
        done = CliRunner().invoke(
            main, ["rollout", str(file), "--mode", mode, "--chapters", "1,6", "--notebooks", str(notebooks)]
        )
        assert done.exit_code == 2, done.output
        assert "4 problems in the parameters" in done.stderr
        assert all(field in done.stderr for field in [*SUDO, "mysql.password", "mysql.root_password"])
        assert {path.name for path in file.parent.iterdir()} == {"demo.yml", "open"}


def test_a_chapter_without_its_secrets_does_not_open(file: Path) -> None:
    class Lone(Chapter):
        number, title = "6", "Lone"

    with pytest.raises(ParameterError) as caught:
        Lone.open(file)
    assert [problem.field for problem in caught.value.problems] == [*SUDO, "mysql.password", "mysql.root_password"]


def test_preflight_reports_secrets_and_hosts(file: Path) -> None:
    result = preflight.run(Site.load(file))
    assert not result.ok
    assert set(ALL) <= {problem.field for problem in result.problems}
    assert list(result.frame.index) == ["a", "b", "c"]
    assert f"{file}:18" in result.tables[1].frame["check"].to_list()


def test_a_chapter_masks_the_secrets_of_other_chapters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OF_MYSQL", "plum-kettle-93")
    monkeypatch.delenv("RUNBOOK_MYSQL_ROOT_PASSWORD", raising=False)  # one that is missing is no obstacle
    file = tmp_path / "other.yml"
    file.write_text(
        "name: a\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\nmysql: {password: 'env:OF_MYSQL'}"
    )
    load_site(type("Other", (), {"number": "20", "needs": ()}), file)
    assert redact("./shop plum-kettle-93") == "./shop ***"
