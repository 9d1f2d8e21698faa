"""A value that only looks like a secret refuses no file. It is masked, and a warning names its place."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.diff import unified_diff
from runbook.errors import ParameterError
from runbook.operations.bundle.screening import _find_secret_places
from runbook.secrets import mask, mask_message, redact, redaction, register
from runbook.secrets.recognition import may_hold_secret
from runbook.services.common.daemon.hiding import hidden
from runbook.site import Site

TOKEN = "q8Zr3LmXw7Tn2VbK5sYd9HcJ"
ROLES = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]
GUESSES = [
    ("marathon.flags.http_endpoints", "http://lb/hooks/marathon-events-k8s", "marathon-events-k8s"),
    ("marathon.flags.http_endpoints", f"https://chat.example.org/hooks/{TOKEN}", TOKEN),
    ("marathon.flags.JAVA_OPTS", "-Xmx1g -Dmetrics.key=tiger", "tiger"),
    ("marathon.flags.JAVA_OPTS", f"-Dfs.s3a.access.key={TOKEN}", TOKEN),
    ("mesos.slave.flags.AWS_SECRET_KEY", TOKEN, TOKEN),
    ("mesos.slave.flags.AWS_SECRET_ACCESS_KEY", f"/{TOKEN}", TOKEN),
    ("mesos.slave.flags.MYSQL_PW", "tiger", "tiger"),
    ("mesos.master.flags.modules", '{"parameters": [{"key": "db_pw", "value": "tiger"}]}', "tiger"),
    ("zookeeper.settings.license_key", "tiger", "tiger"),
    ("docker.settings.labels", ["rack=r1", "cost-key=4711"], "4711"),
    ("docker.settings.log-opts", {"loggly-key": "tiger"}, "tiger"),
    ("hosts.0.slave.flags.MYSQL_PW", "tiger", "tiger"),
]


@pytest.fixture(autouse=True)
def nothing_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(redaction._redactor, "_known", frozenset())
    monkeypatch.setattr(redaction._redactor, "_longest_first", ())


def parameters(field: str, value: object) -> dict[str, Any]:
    data: Any = {
        "name": "shop",
        "hosts": [{"name": "marathon01", "address": "192.0.2.1", "roles": ROLES}],
        "zookeeper": {"allow_even": True},
        "mesos": {"master": {"allow_even": True}},
    }
    *path, name = field.split(".")
    section = data
    for key in path:
        section = section[0] if key == "0" else section.setdefault(key, {})
    section[name] = value
    return data


def load(field: str, value: object) -> Site:
    return Site.parse(json.dumps(parameters(field, value), indent=1), Path("site.yml"))


@pytest.mark.parametrize(("field", "value", "secret"), GUESSES)
def test_a_guess_loads_is_masked_and_warns(field: str, value: Any, secret: str) -> None:
    name = field.rpartition(".")[2]
    assert may_hold_secret(name, value)
    assert list(_find_secret_places(parameters(field, value))), "a bundle would have the file as it is"
    load(field, value)
    site = load(field, value)  # the value is known now
    (warning,) = site.warnings()
    assert (warning.field.rpartition(".")[2], warning.line > 1) == (name, True)
    assert "looks like a secret" in warning.message
    line = f"+{name}={value}" if isinstance(value, str) else json.dumps({name: value}, indent=1)
    for output in (site.to_json(), str(warning), mask(line), mask_message(line)):
        assert secret not in output


def test_a_token_is_masked_without_its_name() -> None:
    load("marathon.flags.http_endpoints", f"https://chat.example.org/hooks/{TOKEN}")
    assert redact(f"POST {TOKEN} failed") == "POST *** failed"


@pytest.mark.parametrize("word", ["marathon", "marathon01", "shop-k8s", "20161231", "192.0.2.1"])
def test_an_ordinary_word_stays_readable_elsewhere(word: str) -> None:
    load("marathon.flags.JAVA_OPTS", f"-Xmx1g -Dmetrics.key={word}")
    load("marathon.flags.METRICS_KEY", word)
    assert redact(f"{word}: -Xmx1g -Dmetrics.key={word}") == f"{word}: -Xmx1g ***"


def test_a_known_secret_does_not_decide_whether_a_setting_loads() -> None:
    register("cgroups")
    load("mesos.slave.flags.isolation", "cgroups/cpu")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("mesos.slave.flags.DB_PASSWORD", "tiger"),
        ("marathon.flags.JAVA_OPTS", "-Ddb.password=tiger"),
        ("marathon.flags.http_credentials", "me:tiger"),
        ("zookeeper.settings.superDigest", "super:tiger"),
        ("docker.settings.registry-mirrors", ["https://me:tiger@mirror"]),
        ("docker.settings.log-opts", {"splunk-token": "tiger"}),
    ],
)
def test_a_certain_secret_is_refused(field: str, value: object) -> None:
    with pytest.raises(ParameterError, match="the value is a secret") as caught:
        load(field, value)
    assert "tiger" not in str(caught.value)


@pytest.mark.parametrize("value", ["Summer2016!", "k3j-9fz-Qx7-pp2", "K3J9-9FZA-QX7B-PP2C"])
def test_a_guessed_value_that_is_no_word_is_masked_without_its_name(value: str) -> None:
    load("mesos.master.flags.db_pw", value)
    assert redact(f"it has {value}") == "it has ***"


def test_a_value_that_only_the_host_still_has_is_masked_once_it_was_read() -> None:
    modules = '{"parameters": [{"key": "db_pw", "value": "tiger"}]}'
    hidden("modules", modules)
    assert "tiger" not in unified_diff("/etc/mesos-master/modules", modules.encode(), None)


def test_the_diff_of_a_flag_file_that_is_named_like_a_secret_shows_no_value() -> None:
    diff = unified_diff("/etc/mesos-master/db_pw", b"tiger\n", b"lion\n")
    assert diff.endswith("-***\n+***\n")
