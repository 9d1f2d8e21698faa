"""An ordinary word is no secret, a real one reaches no file, and secrets.sh asks for the values."""

import json
import os
import pty
import subprocess
import termios
from pathlib import Path
from typing import Any

import pytest

from runbook.export import run
from runbook.export.reading import sources
from runbook.export.report.result import ExportReport
from tests.support.samples.export import PASSWORD, docker


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def export(*apps: Any, **decisions: Any) -> ExportReport:
    Path("out").mkdir()
    Path("out/decisions.yml").write_text(json.dumps(decisions))
    Path("apps.json").write_text(json.dumps(apps))
    return run.export("compose", sources.read([Path("apps.json")]), Path("out"))


def secrets(*apps: Any, **decisions: Any) -> list[str]:
    return [f"{app.id}: {secret.description}" for app in export(*apps, **decisions).apps for secret in app.secrets]


def files_with(text: str) -> list[str]:
    return [path.name for path in Path("out").rglob("*") if path.is_file() and text in path.read_text()]


def in_every_place(pair: str) -> list[Any]:
    """Return apps with NAME=VALUE as a variable, an assignment, an option and arguments."""
    name, _, value = pair.partition("=")
    option = f"--{name.lower().replace('_', '-')}"
    return [
        docker("/variable", env={name: value}),
        docker("/assignment", cmd=f"export {name}={value}; run"),
        docker("/option", cmd=f"run {option}='{value}' {option} {value} -v"),
        docker("/arguments", args=[f"{option}={value}", option, value]),
    ]


@pytest.mark.parametrize(
    "pair",
    [
        "PASSENGER_APP_ENV=production",
        "BYPASS_CACHE=always",
        "COMPASS_THEME=dark",
        "FTP_PASSIVE_PORTS=30000-30009",
        "PROXY_PASS=http://backend:8080",
        "TOKEN_TTL=3600",
        "TOKEN_URL=https://sso.example.org/oauth2/token",
        "TOKEN_HEADER=X-Auth-Token",
        "TOKENIZER=standard",
        "PASSWORD_MIN_LENGTH=12",
        "SECRET_NAME=shop-db",
        "ROUTING_KEY=orders.v2.created",
        "PARTITION_KEY=customerId",
        "SSL_KEY=/etc/ssl/web.key",
        "SMTP_AUTH=plain",
        "FEED=https://example.org:8443/users/@me",
    ],
)
def test_an_ordinary_setting_is_no_secret(pair: str) -> None:
    assert secrets(*in_every_place(pair)) == []


@pytest.mark.parametrize(
    "pair",
    [
        "DBPASS=swordfish",
        "PGPASSWORD=swordfish",
        "DERBYPASSWORD=swordfish",
        "BYPASS_TOKEN=swordfish",
        "PASSPORT_SECRET=swordfish",
        "DB_PASSWORD_PROD=swordfish",
        "APP_KEY=swordfish",
        "ADMIN_PASS=90817263",
        "ROUTING_KEY=e93facc04764012d7bfb002500d5d1a6",
        "TOKEN_URL=https://example.org/hook/x9Qk27LmZ0p",
        "SECRET_KEY=/x9Qk27/LmZ0pR4",
    ],
)
def test_a_value_that_is_named_as_a_secret_reaches_no_file(pair: str) -> None:
    export(*in_every_place(pair))
    assert files_with(pair.partition("=")[2]) == []


@pytest.mark.parametrize(
    "form",
    [
        "DefaultEndpointsProtocol=https;AccountName=a;AccountKey={}==",
        "Endpoint=sb://bus/;SharedAccessKeyName=root;SharedAccessKey={}",
        "Server=db;Uid=me;Pwd={};",
        '{"accountKey": "{}"}',
        "amqp://u:{}/{}@h/",
        "amqp://u:12/{}@h/",
        "https://u:{}@{}#{}?{}@h/",
        "redis://:/{}@h",
        "run --token-url=https://sso/a?token={}",
        "run --passive --password {}",
        "htpasswd -bc f u {}",
        "htpasswd -B -C 10 -b f u {} && run",
        "htpasswd -nb u {} > f",
        "mosquitto_passwd -b f u {}",
        "rabbitmqctl add_user me {}",
        "mc alias set s3 http://s3 me {}",
        "openssl passwd -apr1 {}",
        "ldapsearch -D cn=me -w {}",
        "sqlcmd -S db -U sa -P {}",
        "mysqladmin -u root password {}",
        "mysql -e \"CREATE USER me IDENTIFIED BY '{}'\"",
        "echo 'root:{}' | chpasswd",
        "echo {} | docker login -u me --password-stdin",
        "clone ghp_{}{}{}{}",
    ],
)
def test_a_secret_is_found_by_its_form(form: str) -> None:
    text = form.replace("{}", "x9Qk27Lm")
    apps = [docker("/a", cmd=text), docker("/b", env={"X": text}), docker("/c", labels={"x": text})]
    if "|" not in text:
        apps.append(docker("/d", args=text.split()))
    export(*apps)
    assert files_with("x9Qk27Lm") == []


def test_a_weak_password_makes_no_secret_of_its_word() -> None:
    variables = {"POSTGRES_PASSWORD": "postgres", "PGDATA": "/var/lib/postgresql/data"}
    assert secrets(
        docker("/a", cmd="docker-entrypoint.sh postgres", env=variables),
        docker("/b", cmd="run wordpress", env={"DB_PASSWORD": "wordpress", "DB_USER": "wordpress"}),
        docker("/c", env={"DB_DRIVER": "postgres", "THEME": "wordpress"}),
    ) == ["/a: the value of env.POSTGRES_PASSWORD", "/b: the value of env.DB_PASSWORD"]


def test_a_secret_is_described_by_its_neighbours_and_its_origin() -> None:
    assert secrets(
        docker("/a", cmd="login swordfish", env={"PW": "swordfish", "TOKEN": PASSWORD}),
        docker("/b", cmd=f"run --password x9Qk27Lm --join {PASSWORD} -v"),
    ) == [
        "/a: the value of env.PW",
        "/a: the value of env.TOKEN",
        "/a: <VALUE> in cmd: login <VALUE> (the same as env.PW)",
        "/b: <VALUE> in cmd: run --password <VALUE> --join …",
        "/b: <VALUE> in cmd: … --join <VALUE> -v (the same as env.TOKEN of /a)",
    ]


def test_a_decision_on_a_value_holds_for_its_copies() -> None:
    apps = docker("/a", env={"TOKEN": "build-x9Qk27", "L": PASSWORD}), docker("/b", args=["build-x9Qk27", PASSWORD])
    assert secrets(*apps, apps={"/a": {"plain": ["env.TOKEN"], "secret": ["env.L"]}}) == [
        "/a: the value of env.L",
        "/b: the value of args[1] (the same as env.L of /a)",
    ]


def test_the_script_asks_without_echo_and_keeps_the_value_private() -> None:
    export(docker("/a", cmd=f"echo '$(touch ran)'; x --token {PASSWORD}"))
    value = " it's \\n $new "
    keyboard, terminal = pty.openpty()
    words = ["sh", "out/secrets.sh", "my values", "printenv", "A__SECRET_CMD_1"]
    with subprocess.Popen(words, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as script:
        question = script.stderr.readline()
        echoes = [bool(termios.tcgetattr(terminal)[3] & termios.ECHO)]
        os.write(keyboard, f"{value}\n".encode())
        output, _ = script.communicate(timeout=120)
    echoes.append(bool(termios.tcgetattr(terminal)[3] & termios.ECHO))
    os.close(keyboard)
    os.close(terminal)
    assert question.endswith("'$(touch ran)'; x --token <VALUE>\n")
    assert (output, echoes) == (f"{value}\n", [False, True])
    assert Path("my values/a/SECRET_CMD_1").stat().st_mode & 0o777 == 0o600
    assert files_with(value) == []


@pytest.mark.parametrize(
    ("command", "status", "message"),
    [
        ("sh out/secrets.sh values echo ran", 1, "/a: missing: write into values/a/PW the value of env.PW"),
        ("APPS=/b sh out/secrets.sh values echo ran", 0, ""),
        ("APPS=/c sh out/secrets.sh values echo ran", 2, "this export has no app /c"),
        ("sh out/secrets.sh out/new/values echo ran", 2, "is inside the export"),
        ("ln -s out link; sh out/secrets.sh link echo ran", 2, "is inside the export"),
        ("sh out/secrets.sh values", 2, "usage"),
    ],
)
def test_the_script_runs_nothing_without_its_values(command: str, status: int, message: str) -> None:
    export(docker("/a", env={"PW": PASSWORD}), docker("/b"))
    before = sorted(Path("out").rglob("*"))
    result = subprocess.run(["sh", "-c", command], input="", capture_output=True, text=True, timeout=120)
    assert (result.returncode, result.stdout) == (status, "" if status else "ran\n")
    assert message in result.stderr
    assert sorted(Path("out").rglob("*")) == before
