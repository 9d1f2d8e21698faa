"""`runbook export`: its sources, decisions and directory, and `compare`."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.operations.backup.apps.part import ENTRY
from runbook.store import Recipients, Store
from tests.support.doubles.http_server import Loopback, Piece, Request, answer
from tests.support.samples.export import POD, SAMPLES, docker

DIGEST = "sha256:" + "a" * 64


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.export.compare._HANG_UP", 0.05)
    monkeypatch.chdir(tmp_path)


def command(*words: str) -> Result:
    return CliRunner().invoke(main, ["export", *words], catch_exceptions=False)


def export(data: Any, *options: str, target: str = "kubernetes") -> Result:
    Path("apps.json").write_text(data if isinstance(data, str) else json.dumps(data))
    return command(target, "apps.json", "--to", "out", *options)


def decide(text: str) -> None:
    Path("out").mkdir(exist_ok=True)
    Path("out/decisions.yml").write_text(text)


def tree() -> dict[str, bytes | None]:
    return {str(path): path.read_bytes() if path.is_file() else None for path in Path("out").rglob("*")}


def report() -> dict[str, Any]:
    return {app["id"]: app for app in json.loads(Path("out/report.json").read_text())["apps"]}


def test_an_export_is_decided_and_repeated() -> None:
    apps = [docker("/web", acceptedResourceRoles=["public"]), {"id": "/job", "cmd": "x"}, docker("/old")]
    first = export(apps)
    assert (first.exit_code, first.output.split()[:2]) == (3, ["app", "status"])
    assert "2 of 3 apps written; ready: 1, needs a decision: 2" in first.output
    before = tree()
    assert (export(apps).exit_code, tree()) == (3, before)

    text = (
        Path("out/decisions.yml").read_text().replace("#base_image", "base_image").replace("#namespace:", "namespace:")
    )
    text += "apps: {/web: {accept: [acceptedResourceRoles]}, /old: {skip: true}, /job: {ports: []}}\n"
    text += "all_apps: {accept: [base-image]}\n"
    decide(text)
    Path("out/notes.txt").write_text("mine")
    assert "2 of 3 apps written; ready: 2, skipped: 1" in export(apps).output
    assert sorted(map(str, Path("out/apps").rglob("*.yaml"))) == ["out/apps/apps/job.yaml", "out/apps/apps/web.yaml"]
    assert (Path("out/decisions.yml").read_text(), Path("out/notes.txt").read_text()) == (text, "mine")


@pytest.mark.parametrize("target", ["kubernetes", "compose"])
def test_every_decision_of_the_template_is_accepted(target: str) -> None:
    app = docker("/shop/web", env={"TOKEN_LIFETIME": "5", "LICENCE": "x"}, acceptedResourceRoles=["public"])
    export(app, target=target)
    lines = Path("out/decisions.yml").read_text().splitlines()
    decide("\n".join(line if line[1:2] == " " and line[2:3] != " " else line[1:] for line in lines))
    assert export(app, target=target).exit_code == 0
    assert "image: registry.example.org/web:2" in Path("out", report()["/shop/web"]["file"]).read_text()


@pytest.mark.parametrize(("fields", "status"), [({}, 0), ({"novel": 1}, 3), ({"backoffSeconds": 9}, 3)])
def test_strict_needs_everything_mapped(fields: dict[str, Any], status: int) -> None:
    assert export(docker("/a", **fields), "--strict").exit_code == status


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ('{\n"id": "a",}', "apps.json:2: is not JSON: trailing comma before a closing bracket"),
        ("", "the file is empty"),
        ({"apps": []}, "the source has no app"),
        ({"id": "${env.NAME}"}, "the id has a placeholder"),
        ([docker("/a"), docker("a")], "/a is also defined in apps.json:1"),
        ([docker("/a/b"), docker("/a.b")], "/a.b and /a/b both get the name a-b"),
    ],
)
def test_a_bad_source_writes_nothing(data: Any, message: str) -> None:
    result = export(data)
    assert (result.exit_code, message in result.output, Path("out").exists()) == (2, True, False), result.output


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("base_imag: x", "Did you mean base_image?"),
        ("apps: {/web: {nam: x}}", "Did you mean name?"),
        ("apps: {/wep: {skip: true}}", "Did you mean /web?"),
        ("apps: {/web: {plain: [env.X]}}", "env.X is not a field that can contain a secret"),
        ("apps: {/web: {accept: [id]}}", "the report has no remark on id"),
        ("all_apps: {accept: [old-clusters]}", "Did you mean old-cluster?"),
        ("all_apps: {service_type: NodePort}", "has no effect on Compose"),
        ("all_apps: {replace: {' ': x}}", "not a text to replace"),
        ("all_apps: {user: nobody}", "not a numeric user"),
        ("all_apps: {ingress: true}", "all_apps.ingress"),
        ("apps: {/web: {ports: [0]}}", "ports"),
        ("apps: {/web: {working_directory: app}}", "not an absolute path"),
        ("base_image: A B", "not a reference to an image"),
        ("storage_class: fast", "has no effect on Compose"),
    ],
)
def test_a_wrong_decision_is_refused(text: str, message: str) -> None:
    decide(text)
    result = export(docker("/web"), target="compose")
    assert (result.exit_code, message in result.output, len(tree())) == (2, True, 1), result.output


def test_an_occupied_directory_is_left_alone() -> None:
    def refusal(*arguments: Any, **options: str) -> str:
        before, result = tree(), export(*arguments, **options)
        assert (result.exit_code, tree()) == (2, before)
        return result.output

    Path("out").mkdir()
    Path("out/mine").touch()
    assert "the directory is not empty" in refusal(docker("/a"))
    Path("out/mine").unlink()
    Path("out/.git").mkdir()
    export(docker("/a"))
    assert "a different export, of /a for kubernetes" in refusal(docker("/a"), target="compose")
    assert "a different export" in refusal(docker("/b"))
    Path("out/apps/a.yaml").write_text("edited")
    assert "edited since the last export: apps/a.yaml" in refusal(docker("/a"))


@pytest.mark.parametrize("failing", [1, 6, 9])
def test_a_failed_write_is_undone(monkeypatch: pytest.MonkeyPatch, failing: int) -> None:
    export(docker("/a"))
    before, rename, calls = tree(), Path.rename, iter(range(1, 100))

    def rename_or_fail(path: Path, target: Path) -> Path:
        if next(calls) == failing:
            raise OSError(28, "No space left on device")
        return rename(path, target)

    monkeypatch.setattr(Path, "rename", rename_or_fail)
    result = export([docker("/a"), *SAMPLES])
    assert (result.exit_code, "No space left" in result.output, tree()) == (1, True, before)


def test_an_export_inside_its_source_is_not_read() -> None:
    first = export(docker("/a"))
    assert command("kubernetes", ".", "--to", "out").output == first.output


def test_a_backup_is_a_source() -> None:
    app = docker("/a/db")
    app["container"]["volumes"] = [{"containerPath": "/data", "hostPath": "/srv/db", "mode": "RW"}]
    apps = {"/a/db": {"definition": app, "hosts": ["192.0.2.7"]}, "/b": {"definition": docker("/b"), "hosts": []}}
    with Store.create(Path("store")).writer("site", Recipients.of([])) as writer:
        writer.add_json(ENTRY, {"apps": apps, "groups": {"/a": ["/b"]}})
        writer.parts["apps"] = {}
        writer.uncovered += ["the pod /c", "the data of /podcast"]
        backup = writer.finish()
    for source in ("store", str(backup.directory)):
        result = command("compose", source, "--to", "out")
        assert result.exit_code == 3
        assert "not in the backup: the pod /c" in result.output
        assert "podcast" not in result.output
        assert report()["/a/db"]["data"][0]["hosts"] == ["192.0.2.7"]
        assert "depends_on:\n      b:" in Path("out/apps/a-db.yaml").read_text()


@pytest.fixture
def old() -> Iterator[Loopback]:
    with Loopback(lambda request: [answer(200, "old" if request.target == "/version" else "ok")]) as server:
        yield server


@pytest.fixture
def cluster(old: Loopback) -> Iterator[Loopback]:
    """Marathon 1.5 and a registry for site.yml. The master is down."""

    def of_marathon(request: Request) -> Iterator[Piece]:
        app = docker("/web", f"{registry.address}/web:1", healthChecks=[{"path": "/up"}, {"protocol": "TCP"}])
        task = {"appId": "/web", "host": "127.0.0.1", "ports": [old.port], "startedAt": "2020-01-01T00:00:00Z"}
        answers = {"apps": {"apps": [app]}, "tasks": {"tasks": [task]}, "pods": [POD], "groups": {"id": "/"}}
        yield answer(200, answers.get(request.target.split("?")[0][4:], {"version": "1.5.0", "leader": "m"}))

    manifest = answer(200, "", kind="application/json", **{"Docker-Content-Digest": DIGEST})
    with (
        Loopback(of_marathon) as marathon,
        Loopback(lambda _: [manifest]) as registry,
        Loopback(lambda _: []) as master,
    ):
        roles = "zookeeper, mesos_master, mesos_slave, marathon, docker, registry"
        Path("site.yml").write_text(
            f"name: test\nhosts: [{{name: node1, address: 127.0.0.1, roles: [{roles}]}}]\nssh: {{tunnel: never}}\n"
            f"marathon: {{http_port: {marathon.port}}}\nregistry: {{port: {registry.port}}}\n"
            f"mesos: {{master: {{port: {master.port}, allow_even: true}}, slave: {{ports: 1100-1200}}}}\n"
            "zookeeper: {allow_even: true}\nopen_ports: 1024-65535\n"
        )
        decide(f"registries: {{'{registry.address}': new.example.org}}")
        yield marathon


def test_a_site_is_only_read_and_its_images_are_pinned(cluster: Loopback) -> None:
    result = command("kubernetes", "site.yml", "--to", "out")
    assert "the attributes of the slaves are unknown" in result.output
    assert f"image: new.example.org/web:1@{DIGEST}" in Path("out/apps/web.yaml").read_text()
    assert (list(report()), {request.method for request in cluster.requests}) == (["/queue", "/web"], {"GET"})


@pytest.mark.parametrize(
    ("status", "options", "expected", "summary"),
    [
        (200, "--path /", 0, "1 of 2 apps compared: 3 of 3 probes the same"),
        (200, "--path /version", 3, "another body"),
        (200, "--path /version --status-only", 0, "3 of 3"),
        (302, "", 0, "2 of 2"),
        (503, "", 3, "differs"),
        (200, "--new /queue={}", 2, "no running task of /queue is known"),
        (200, "--new /wep={}", 2, "Did you mean /web?"),
        (200, "--new /web:1={}", 2, "/web has no port with index 1"),
    ],
)
def test_compare(cluster: Loopback, status: int, options: str, expected: int, summary: str) -> None:
    with Loopback(lambda _: [answer(status, "ok")]) as new:
        result = command("compare", "site.yml", "--new", f"web={new.address}", *options.format(new.address).split())
    assert (result.exit_code, summary in result.output) == (expected, True), result.output


@pytest.mark.parametrize(
    ("check", "is_one_server", "expected", "summary"),
    [
        ({"portIndex": 0}, True, 2, "(port index 0) are the same"),
        ({"portIndex": 1}, False, 2, "Add --new /web:1=HOST:PORT"),
        ({"portIndex": 2}, False, 3, "1 of 2 probes the same, 1 not evaluated"),
    ],
)
def test_compare_passes_over_no_check_and_no_side(
    old: Loopback, check: dict[str, int], is_one_server: bool, expected: int, summary: str
) -> None:
    Path("web.json").write_text(json.dumps({"id": "/web", "cmd": "x", "ports": [0, 0], "healthChecks": [check]}))
    with Loopback(lambda _: [answer(200, "ok")]) as new:
        sides = "--old", f"web={old.address}", "--new", f"web={(old if is_one_server else new).address}"
        result = command("compare", "web.json", *sides)
    assert (result.exit_code, summary in result.output) == (expected, True), result.output


@pytest.mark.parametrize(("greeting", "outcome"), [(b"hello", "differs"), (b"", "1 not evaluated")])
def test_compare_sees_a_proxy_that_hangs_up(monkeypatch: pytest.MonkeyPatch, greeting: bytes, outcome: str) -> None:
    Path("db.json").write_text(json.dumps({"id": "/db", "cmd": "x", "healthChecks": [{"protocol": "TCP"}]}))

    def connected(host: str, port: int, timeout: float) -> socket.socket:
        ours, peer = socket.socketpair()
        with peer:
            peer.sendall(greeting if port == 1 else b"")
        return ours

    monkeypatch.setattr("runbook.export.compare.open_connection", connected)
    result = command("compare", "db.json", "--old", "db=127.0.0.1:1", "--new", "db=127.0.0.1:2")
    assert (result.exit_code, outcome in result.output) == (3, True), result.output
