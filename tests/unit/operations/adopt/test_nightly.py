"""`adopt --copy-secrets --backups --notify`, and the page that uses them."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.errors import RunbookError
from runbook.hosts.facts.system import SystemName, Uname
from runbook.operations.adopt import adoption
from runbook.operations.backup.apps.part import ENTRY
from runbook.run.workspace import private
from runbook.secrets import reveal
from runbook.services.marathon.definitions import body_of, differences
from runbook.services.mysql.steps import mysql_app
from runbook.site import Site
from runbook.store import Recipients, Store
from tests.support import guide
from tests.support.models import adopted_cluster
from tests.support.models.adopted_cluster import IPS, Cluster

cluster = adopted_cluster.cluster
SECRETS = Path("mine.secrets")
ALL = "--copy-secrets --backups store --notify /bin/true"


@pytest.fixture(autouse=True)
def with_secrets(cluster: Cluster, working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in cluster.hosts:
        cluster[name].given[Uname] = SystemName(name)
    cluster.apps[0]["env"] = {"DB_PASSWORD": "shown-by-marathon"}
    cluster["node2"].write("/etc/runbook/mysql/MYSQL_ROOT_PASSWORD", "kept-on-the-host\n")
    for name in ("RUNBOOK_MYSQL_PASSWORD", "RUNBOOK_MYSQL_ROOT_PASSWORD"):
        monkeypatch.delenv(name, raising=False)


def adopt(options: str) -> Result:
    return CliRunner().invoke(main, f"adopt {IPS[0]} --ssh-config none --to mine.yml {options}", catch_exceptions=False)


def written() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def test_the_page_has_six_simple_commands() -> None:
    (block,) = guide.blocks("nightly-backups", "Set it up")
    assert not re.search(r"[;&|`$<>(]", block)
    programs = [shlex.split(line)[0] for line in block.replace("\\\n", "").splitlines()]
    assert programs == ["runbook", "cd", "runbook", "runbook", "sudo", "runbook"]


@pytest.mark.parametrize("is_typed", [False, True])
def test_secrets_and_key_are_private_and_ignored(monkeypatch: pytest.MonkeyPatch, is_typed: bool) -> None:
    if is_typed:
        monkeypatch.setattr("runbook.cli.adopt._ask_secret", {"mysql.password": "from-the-operator"}.__getitem__)
    else:
        monkeypatch.setenv("RUNBOOK_MYSQL_PASSWORD", "from-the-operator")
    output = adopt(ALL).output
    site = Site.load("mine.yml")
    values = reveal([site.apps["hello"]["env"]["DB_PASSWORD"], site.mysql.root_password, site.mysql.password])
    assert values == ["shown-by-marathon", "kept-on-the-host", "from-the-operator"]
    public = output + Path("mine.yml").read_text()
    assert [text for text in (*values, "AGE-SECRET", "env:RUNBOOK", "read -rs") if text in public] == []
    assert f"keep a copy of {site.backups.identity} away" in output
    assert {path.stat().st_mode & 0o777 for path in (SECRETS, *SECRETS.iterdir())} == {0o700, 0o600}
    assert (
        subprocess.check_output(["sh", "-c", "git init -q; git add -n ."], text=True)
        == "add '.runbook.schema.json'\nadd 'mine.yml'\n"
    )


@pytest.mark.parametrize("further", [0, 30], ids=["in the file", "in a file of apps"])
def test_each_copy_is_found_from_another_directory(cluster: Cluster, further: int) -> None:
    cluster.apps[0]["cmd"] = "serve --password=in-a-command"
    cluster.apps[-1]["env"] = {"MYSQL_ROOT_PASSWORD": "of-the-root", "REPLICATION_PASSWORD": "of-a-replica"}
    cluster.apps[:0] = [{"id": f"/app{number}", "cmd": "true"} for number in range(further)]
    Path("parameters").mkdir()
    adopt("--copy-secrets --to parameters/mine.yml")
    revealed = str(reveal(Site.load("parameters/mine.yml").model_dump()))
    assert [value for value in ("in-a-command", "of-the-root", "of-a-replica") if value not in revealed] == []


def test_no_secret_is_copied_unasked() -> None:
    adopt("--backups store")
    assert {path.name for path in written()} == {"mine.yml", ".runbook.schema.json", ".gitignore", "backup.key"}
    assert Site.load("mine.yml").mysql.root_password.kind == "env"


@pytest.mark.parametrize("value", ["", "ends with a blank "])
def test_a_secret_that_cannot_be_copied_keeps_its_variable(monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    monkeypatch.setenv("RUNBOOK_MYSQL_PASSWORD", value)
    assert '"mysql.password: ' in adopt("--copy-secrets --json").stdout
    assert Site.load("mine.yml").mysql.password.kind == "env"


def test_adopting_again_keeps_the_key_and_overwrites_nothing(cluster: Cluster) -> None:
    adopt(ALL)
    before = written()
    Path("mine.yml").unlink()
    adopt(ALL)
    assert written() == before
    Path("mine.yml").unlink()
    del before[Path("mine.yml")]
    cluster.apps[0]["env"] = {"DB_PASSWORD": "changed-meanwhile"}
    assert "differs from the current value of apps.hello.env.DB_PASSWORD" in adopt(ALL).output
    assert written() == before


def test_a_corrected_login_leaves_the_app_alone_and_survives_adopting_again(cluster: Cluster) -> None:
    running = cluster.apps[-1]
    running["env"] = {"MYSQL_ROOT_PASSWORD": "password-of-2016"}
    adopt("--copy-secrets")
    (SECRETS / "RUNBOOK_MYSQL_ROOT_PASSWORD").write_text("password-of-today\n")
    before = written()
    Path("mine.yml").unlink()
    adopt("--copy-secrets")
    assert written() == before
    site = Site.load("mine.yml")
    assert reveal(site.mysql.root_password) == "password-of-today"
    assert not differences(mysql_app(site), running)
    assert body_of(mysql_app(site))["env"] == running["env"]


@pytest.mark.parametrize(
    ("prepare", "options", "message"),
    [
        (":", "--notify no-such-program", "a timer cannot run no-such-program"),
        (":", "--notify mailto:", "expected addresses"),
        (":", "--notify ''", "is empty"),
        (":", "--backups s3://bucket", "is a URL"),
        (":", "--backups .", "would contain the key"),
        (":", "--to missing/mine.yml", "cannot be written"),
        ("mkdir store; touch store/notes", ALL, "is not empty, and is not a directory of backups"),
        ("touch file", "--backups file/store", "not a directory in which you can write"),
        ("mkdir -m 755 mine.secrets", "--copy-secrets", "other users have access"),
        ("mkdir -m 700 mine.secrets; touch mine.secrets/backup.key", ALL, "one age key"),
    ],
)
def test_bad_options_ask_no_host(monkeypatch: pytest.MonkeyPatch, prepare: str, options: str, message: str) -> None:
    subprocess.run(["sh", "-c", prepare], check=True)
    monkeypatch.setattr(adoption, "discover", lambda *_: pytest.fail("a host was asked"))
    before, result = written(), adopt(options)
    assert (result.exit_code in (1, 2), message in result.output, written()) == (True, True, before), result.output


def test_all_files_are_written_or_none() -> None:
    Path("mine.yml").write_text("appeared meanwhile")
    with pytest.raises(RunbookError, match=r"mine\.yml: cannot be written"):
        private.create_files({Path("mine.apps.json"): "[]", Path("mine.yml"): ""}, {SECRETS / "backup.key": ""})
    assert (written(), SECRETS.exists()) == ({Path("mine.yml"): b"appeared meanwhile"}, False)


@pytest.mark.slow
def test_the_off_site_guide_finds_the_passwords_in_a_saved_app(monkeypatch: pytest.MonkeyPatch) -> None:
    passwords = {"MYSQL_ROOT_PASSWORD": "of 'root' $HOME", "MYSQL_PASSWORD": 'of "the" user'}
    for name, value in passwords.items():
        monkeypatch.setenv(f"RUNBOOK_{name}", value)
    Path("parameters").mkdir()
    adopt(f"{ALL} --to parameters/mine.yml")
    site = Site.load("parameters/mine.yml")
    with Store.create(Path("store")).writer("mine", Recipients.of(site.backups.recipients)) as writer:
        writer.add_json(ENTRY, {"apps": {"/mysql": {"definition": {"env": passwords}}}})
        writer.parts["apps"] = {}
        writer.finish()
    for path in Path("parameters", SECRETS).glob("RUNBOOK_*"):
        path.unlink()
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")
    block = guide.blocks("restore", "Restore without the workstation")[1]
    subprocess.run(["sh", "-ec", block], check=True, umask=0o077)
    assert reveal([site.mysql.root_password, site.mysql.password]) == list(passwords.values())
