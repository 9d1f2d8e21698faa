"""What `adopt` writes about apps: loaded again, it describes each app, and a change of one is a difference."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.operations.adopt import writing
from runbook.operations.adopt.apps import adopted, definition_of
from runbook.services.marathon.apps.temporary import COMMAND, LABELS
from runbook.services.marathon.definitions import App, app_of, differences
from runbook.site import Site
from tests.support.samples.marathon_answers import in_11, in_15

SITE = {"name": "mine", "hosts": [{"name": "a", "address": "192.0.2.1", "roles": ["docker"]}]}
SHOP: App = {"id": "/shop/web", "cmd": "./shop", "instances": 1, "cpus": 1, "mem": 64}
BRIDGED = {"image": "nginx:1", "network": "BRIDGE", "portMappings": [{"containerPort": 80, "servicePort": 10101}]}
APPS: list[App] = [
    SHOP | {"dependencies": ["/shop/db", "/elsewhere"], "env": {"MODE": "no", "PORT": "080", "BYPASS": "1"}},
    SHOP | {"id": "/shop/db", "cmd": "set -e\n\t./db\n", "labels": {"名：": "“张三”", "note": "1.10", "to": "a\u3000"}},
    SHOP | {"id": "/stopped", "instances": 0, "cmd": "./job\n", "env": {"EMPTY": ""}},
    SHOP | {"id": "/proxy", "container": {"type": "DOCKER", "docker": BRIDGED}, "labels": {"HAPROXY_GROUP": "x"}},
]


def loaded(running: list[App], directory: Path) -> Site:
    """Return the site of the files that `adopt` writes for these apps."""
    path = directory / "mine.yml"
    for file, text in writing.files({**SITE, "apps": adopted(running, {}).apps}, {}, path).items():
        file.write_text(text, encoding="utf-8")
    return Site.load(path)


@pytest.mark.parametrize("answer", [in_11, in_15])
@pytest.mark.parametrize("more", [0, writing.MOST_IN_YAML], ids=["yaml", "json"])
def test_every_app_is_described(answer: Any, more: int, tmp_path: Path) -> None:
    running = [answer(app) for app in (*APPS, *(SHOP | {"id": f"/more/a{number}"} for number in range(more)))]
    site = loaded(running, tmp_path)
    assert site.app_paths == ((tmp_path / "mine.apps.json",) if more else ())
    assert [f"/{key}" for key in site.apps] == [app["id"] for app in running]
    assert [difference for app in running for difference in differences(app_of(site, app["id"][1:]), app)] == []
    changed = running[0] | {"env": running[0]["env"] | {"MODE": "yes"}}
    assert [difference.field for difference in differences(app_of(site, "shop/web"), changed)] == ["env.MODE"]


def test_a_secret_in_a_command_is_compared_by_reference(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    running = in_11(SHOP | {"cmd": "./shop --password amber-otter-7"})
    site = loaded([running], tmp_path)
    assert "amber-otter-7" not in (tmp_path / "mine.yml").read_text(encoding="utf-8")
    monkeypatch.setenv("RUNBOOK_SHOP_WEB_CMD", running["cmd"])
    assert differences(app_of(site, "shop/web"), running) == []
    (difference,) = differences(app_of(site, "shop/web"), running | {"cmd": "./shop violet-crane-3"})
    assert str(difference) == "cmd: *** -> ***"


def test_two_secrets_never_share_a_variable() -> None:
    running = [SHOP | {"id": name, "env": {"TOKEN": f"token of {name}"}} for name in ("/a-b", "/a/b")]
    variables = [app["env"]["TOKEN"]["secret"] for app in adopted(running, {}).apps.values()]
    assert variables == ["env:RUNBOOK_A_B_TOKEN", "env:RUNBOOK_A_B_TOKEN_2"]


@pytest.mark.parametrize("secret", ["x7z", "line 1\nline 2"])
def test_an_app_whose_secret_cannot_be_masked_is_named_and_left_out(secret: str) -> None:
    result = adopted([SHOP | {"env": {"PRIVATE_KEY": secret}}], {})
    assert result.apps == {}
    assert [finding.evidence for finding in result.findings] == [
        "shop/web: env.PRIVATE_KEY; the app is not in the parameters"
    ]


def test_only_apps_that_run_are_written() -> None:
    temporary = {"id": COMMAND, "cmd": "x", "labels": LABELS}
    assert list(adopted([SHOP, temporary], {}).apps) == ["shop/web"]


def test_an_own_app_may_have_the_id_mysql(tmp_path: Path) -> None:
    result = adopted([SHOP | {"id": "/mysql/main"}, SHOP | {"id": "/mysql/spare"}], {})
    site = Site.parse(json.dumps({**SITE, "apps": result.apps, "mysql": result.mysql}), tmp_path / "mine.yml")
    assert (list(site.apps), site.mysql.app) == (["mysql/main", "mysql/spare"], "runbook-mysql")


TCP = {"protocol": "tcp", "labels": {}}


@pytest.mark.parametrize(
    ("answered", "expected"),
    [
        ({"portDefinitions": [{"port": 10003, **TCP}], "ports": [10003]}, {}),
        ({"portDefinitions": [{"port": 10003, "name": "default", **TCP}]}, {}),
        ({"portDefinitions": [], "ports": []}, {"portDefinitions": []}),
        ({"ports": []}, {"ports": []}),
        ({"ports": [10003, 10004]}, {"ports": [0, 0]}),
        (
            {"portDefinitions": [{"port": 10003, "protocol": "udp"}]},
            {"portDefinitions": [{"port": 0, "protocol": "udp"}]},
        ),
        (
            {"portDefinitions": [{"port": 11211}], "requirePorts": True},
            {"portDefinitions": [{"port": 11211}], "requirePorts": True},
        ),
        ({"ports": [10101], "labels": {"HAPROXY_GROUP": "x"}}, {"ports": [10101], "labels": {"HAPROXY_GROUP": "x"}}),
    ],
)
def test_ports_are_kept_unless_marathon_chose_them(answered: App, expected: App) -> None:
    assert definition_of({"id": "/cache", **answered}) == expected


def test_a_registry_among_the_apps_is_an_app_like_others() -> None:
    volume = {"containerPath": "/var/lib/registry", "hostPath": "/opt/registry", "mode": "RW"}
    result = adopted([SHOP | {"id": "/hub", "container": {"docker": {"image": "registry"}, "volumes": [volume]}}], {})
    assert (list(result.apps), result.findings) == (["hub"], [])


def test_a_secret_is_recognised_wherever_it_is_repeated(tmp_path: Path) -> None:
    check = {"protocol": "COMMAND", "command": {"value": "clustercheck root amber-otter-7"}}
    other = {"id": "/other", "env": {"SOURCE": "root:amber-otter-7@(db)/"}, "healthChecks": [check]}
    site = loaded([in_11(SHOP | other), in_11(SHOP | {"env": {"DB_PASSWORD": "amber-otter-7"}})], tmp_path)
    assert len(site.apps) == 2
    assert "amber-otter-7" not in (tmp_path / "mine.yml").read_text(encoding="utf-8")
