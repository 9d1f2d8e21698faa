"""Invalid input: one message with place and hint, before any host is contacted, and never a traceback."""

import contextlib
import copy
import json
import os
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from runbook.cli import main
from runbook.engine.hosts import Hosts
from runbook.errors import ParameterError, Problem
from runbook.run.notebooks import Notebook, choose
from runbook.services.marathon.definitions import app_from_file
from runbook.site import GATES, Site

PRODUCTION = Path(__file__).parents[3] / "parameters" / "production.yml"
DATA: dict[str, Any] = yaml.safe_load(PRODUCTION.read_text(encoding="utf-8"))
HOST = "name: demo\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\n"


def refusal(text: str) -> list[str]:
    """Return the problems of a refused text, each of which has a line and a hint."""
    with pytest.raises(ParameterError) as caught:
        Site.parse(text, Path("demo.yml"))
    problems = caught.value.problems
    assert all(problem.line and problem.hint for problem in problems)
    return [f"{problem.line}: {problem.field}: {problem.message}" for problem in problems]


# values


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("approvals: [restart-dokcer]", "3: approvals[0]: unknown value 'restart-dokcer'"),
        ("approvals: [kill-task, kill-task]", "3: approvals: kill-task listed more than once"),
        ("syslog: {programs: [a, b, a]}", "3: syslog.programs: a listed more than once"),
        ("mesos: {slave: {cpus: 1.0e-300}}", "3: mesos.slave.cpus: the number is too small"),
        ("mesos: {slave: {cpus: 5.0e-324}}", "3: mesos.slave.cpus: the number is too small"),
        ("mesos: {slave: {cpus: 1.0e-400}}", "3: mesos.slave.cpus: the number is too small"),
        ("mesos: {slave: {cpus: 1.0e-5}}", "3: mesos.slave.cpus: 1e-05 is out of range"),
        ("mesos: {slave: {cpus: 1.0e+300}}", "3: mesos.slave.cpus: the number is too large"),
        ("mesos: {slave: {cpus: 1.0e+9999}}", "3: mesos.slave.cpus: the number is too large"),
        ("mesos: {slave: {cpus: .nan}}", "3: mesos.slave.cpus: not a finite decimal number"),
        ("registry: {port: 0x2198}", "3: registry.port: not a finite decimal number"),
        ("registry: {port: 8_600}", "3: registry.port: not a finite decimal number"),
        ("mesos: {slave: {mem: 0.5}}", "3: mesos.slave.mem: 0.5 is out of range"),
        ("apps: {w: {cmd: x, disk: -1}}", "3: apps.w.disk: -1 is out of range"),
        ("apps: {w: {cmd: x, mem: many}}", "3: apps.w.mem: expected a number, got a string"),
        (f"apps: {{w: {{cmd: x, instances: {'9' * 30}}}}}", "3: apps.w.instances: the number is too large"),
        ("zookeeper: {tick_time: 99999999999}", "3: zookeeper.tick_time: 99999999999 is out of range"),
        (f"ssh: {{port: {'9' * 6000}}}", "3: ssh.port: the number has 6000 characters"),
        (f"registry: {{port: -{'9' * 6000}}}", "3: registry.port: the number has 6001 characters"),
        (f"mesos: {{slave: {{cpus: 0.{'3' * 6000}}}}}", "3: mesos.slave.cpus: the number has 6002 characters"),
        ("mesos: {slave: {executor_registration_timeout: ٥mins}}", "'٥mins' is not a duration of Mesos"),
        ("registry: {user: 'a:b'}", "3: registry.user: 'a:b' is not a user name"),
        ("registry: {container: ١}", "3: registry.container: '١' is not a plain name"),
        ('mesos: {cluster: "a\\u202eb"}', "3: mesos.cluster: contains a control or invisible character (U+202E)"),
        ("mesos: {cluster: a\u202eb}", "3: mesos.cluster: contains a control or invisible character (U+202E)"),
        ("mesos: {cluster: a\u3164b}", "3: mesos.cluster: contains a control or invisible character (U+3164)"),
        ("mesos: {cluster: a\ufe0fb}", "3: mesos.cluster: contains a control or invisible character (U+FE0F)"),
        ("mesos: {cluster: file:///etc/shadow}", "3: mesos.cluster: 'file:///etc/shadow' cannot be the name"),
        (f"registry: {{data_dir: {'/a' * 3000}}}", "is longer than Linux allows"),
        (f"registry: {{data_dir: /{'a' * 300}}}", "is longer than Linux allows"),
    ],
)
def test_an_invalid_value_is_refused(text: str, expected: str) -> None:
    (problem,) = refusal(f"{HOST}{text}\n")[:1]
    assert expected in problem
    assert len(problem) < 300


def test_a_repeated_role_is_refused() -> None:
    (problem,) = refusal("name: demo\nhosts:\n  - name: a\n    address: 192.0.2.1\n    roles: [docker, docker]\n")
    assert problem == "5: hosts[0].roles: docker listed more than once"


def test_the_hint_for_an_unknown_gate_lists_all_gates() -> None:
    with pytest.raises(ParameterError) as caught:
        Site.parse(f"{HOST}approvals: [everything]\n", Path("demo.yml"))
    assert caught.value.problems[0].hint == f"known: {', '.join(GATES)}"


def _scalars(data: Any, place: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    if isinstance(data, dict):
        for key, value in data.items():
            yield from _scalars(value, (*place, key))
    else:
        yield place, data


HOST_PATHS = [
    place
    for place, value in _scalars(DATA)
    if isinstance(value, str) and re.match(r"/(?!mesos$|marathon$|runbook$)", value)  # these are znodes
]


@pytest.mark.parametrize(
    "path",
    ["/opt/a:/etc", '/opt/a"b', "/opt/a'b", "/opt/a*", "/opt/$a", "/opt/a\\b", "/opt/a,b", "/opt/ä", "/opt/a%b"],
)
def test_paths_on_hosts_have_no_special_characters(path: str) -> None:
    data = {"name": "demo", "hosts": [{"name": "a", "address": "192.0.2.1", "roles": ["docker"]}]}
    for *sections, name in HOST_PATHS:
        section: Any = data
        for key in sections:
            section = section.setdefault(key, {})
        section[name] = path
    problems = refusal(json.dumps(data))
    assert len(HOST_PATHS) == 12
    assert {problem.split(": ")[1] for problem in problems} == {".".join(place) for place in HOST_PATHS}
    assert all("which has a special meaning in" in problem for problem in problems)


# files


def special(kind: str, path: Path) -> Path:
    """Return a file of this kind that cannot be read as text; it is created at `path` if there is none."""
    if kind == "device":
        return Path("/dev/zero")
    if kind == "FIFO":
        os.mkfifo(path)
    elif kind == "directory":
        path.mkdir()
    elif kind == "socket":
        with contextlib.closing(socket.socket(socket.AF_UNIX)) as bound:
            bound.bind(os.path.relpath(path))
    elif kind == "huge":
        with path.open("wb") as file:
            file.truncate(1 << 40)
    elif kind == "long name":
        return path.with_name("n" * 5000)
    return path


KINDS = ["device", "FIFO", "directory", "socket", "huge", "long name"]


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.timeout(20)
@pytest.mark.parametrize("kind", KINDS)
def test_special_files_are_not_read_as_parameters(kind: str, tmp_path: Path) -> None:
    file = special(kind, tmp_path / "site.yml")
    for command in (["check"], ["rollout"], ["console"], ["images", "save"]):
        done = CliRunner().invoke(main, [*command, str(file)])
        assert done.exit_code == 2, done.output
        assert done.exception is None or isinstance(done.exception, SystemExit)
        assert "cannot be read: " in done.stderr or "is a directory" in done.stderr


@pytest.mark.timeout(20)
@pytest.mark.parametrize("kind", KINDS)
def test_special_files_are_not_read_as_apps(kind: str, tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match="cannot be read: "):
        app_from_file(special(kind, tmp_path / "app.json"))


def test_an_app_file_with_endless_brackets_is_refused(tmp_path: Path) -> None:
    (tmp_path / "app.json").write_text("[" * 200_000)
    with pytest.raises(ParameterError, match="JSON"):
        app_from_file(tmp_path / "app.json")


@pytest.mark.timeout(60)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("field", ["known_hosts", "key"])
def test_special_files_are_not_read_for_ssh(field: str, kind: str, tmp_path: Path) -> None:
    (tmp_path / "known").write_text("")
    ssh = {"known_hosts": "known", field: str(special(kind, tmp_path / "file"))}
    text = f"name: demo\nssh: {json.dumps(ssh)}\nhosts: [{{name: a, address: 127.0.0.1, roles: [docker]}}]\n"
    with Hosts.of(Site.parse(text, tmp_path / "demo.yml")) as hosts:
        output = hosts.run("true")["a"]
    assert output.error is not None
    assert "cannot be read: " in output.error.message


@pytest.mark.timeout(60)
@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "huge"])  # an image may be huge
def test_special_files_are_not_read_as_uploads(kind: str, tmp_path: Path) -> None:
    file = special(kind, tmp_path / "file")
    text = (
        "name: demo\nhosts: [{name: a, address: 192.0.2.1, roles: [docker, registry]}]\n"
        f"images: {{registry: {{tag: 'registry:2.3.0', file: {file}, sha256: '{'0' * 64}'}}}}\n"
        f"registry: {{security: tls, tls: {{certificate: {file}, key: {file}, ca: {file}}}}}\n"
    )
    problems = Site.parse(text, tmp_path / "demo.yml").missing_files()
    fields = ["images.registry.file", *(f"registry.tls.{name}" for name in ("ca", "certificate", "key"))]
    assert [problem.field for problem in problems] == fields


# chapters


@pytest.mark.parametrize(
    "text", ["", " ", ",", "١", "1-٣", "0-99999999", "-1", "1-", "2-1", "1;2", "\u202e1", "9" * 9000]
)
def test_invalid_chapters_are_refused_in_one_short_message(text: str) -> None:
    with pytest.raises(ParameterError) as caught:
        choose([Notebook(Path("00_a.ipynb")), Notebook(Path("01_b.ipynb"))], text)
    assert all(problem.hint for problem in caught.value.problems)
    assert len(str(caught.value)) < 500
    assert str(caught.value).replace("…", "").isascii()


def test_missing_chapters_are_listed_once() -> None:
    with pytest.raises(ParameterError) as caught:
        choose([Notebook(Path("00_a.ipynb"))], "0-3")
    (problem,) = caught.value.problems
    assert "1, 2, 3" in problem.message


# anything


def problems_of(text: str) -> tuple[Problem, ...]:
    """Return the problems of a text; of a valid one, use everything that does not need its hosts."""
    try:
        site = Site.parse(text, Path("demo.yml"))
    except ParameterError as error:
        return error.problems
    json.loads(site.to_json())
    return (*site.missing_files(), *site.missing_secrets())


SCALARS = st.one_of(
    st.sampled_from(
        [
            *("", " ", "-", "/", "//", "/a/../b", "~", "~root/x", "~no-such-user/x", "null", "٣", "-rf", "a:b"),
            *("\u202e", "\x00", "\n", "'", '"', "$(reboot)", "`id`", "..", "env:", "file:", "env:A B", "a" * 10_000),
            *("1-", "1-0", "0", "65536", "*", "&a", "!x", "{", "[", "\ud7ff", "\U0010ffff", "1e400", "0x10", "1:30"),
            *("docker", "env:A", 0, -1, 2**31, 2**63, -(2**64), 10**400, 1e-300, 5e-324, 1e300, True, False, None),
        ]
    ),
    st.text(max_size=30),
    st.integers(),
    st.floats(),
)
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner, max_size=3),
    max_leaves=6,
)


def _places(data: Any, place: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    if place:
        yield place
    items = data.items() if isinstance(data, dict) else enumerate(data) if isinstance(data, list) else ()
    for key, value in items:
        yield from _places(value, (*place, key))


@given(st.text())
def test_any_text_is_valid_or_refused_with_a_hint(text: str) -> None:
    assert all(problem.hint for problem in problems_of(text))


@settings(max_examples=100, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(st.tuples(st.sampled_from(list(_places(DATA))), VALUES), min_size=1, max_size=3))
@example([(("apps", "hello", "env"), {"A": {"secret": "env:"}})])
@example([(("apps", "hello"), {"cmd": {"secret": 1}})])
@example([(("hosts", 0, "roles"), ["docker", {}])])
def test_any_value_is_valid_or_refused_with_place_and_hint(changes: list[tuple[tuple[Any, ...], Any]]) -> None:
    sections = {"name", "hosts", *(place[0] for place, _ in changes)}
    data = copy.deepcopy({name: DATA[name] for name in sections})
    for place, value in changes:
        inner = data
        with contextlib.suppress(KeyError, IndexError, TypeError):  # an earlier change removed the place
            for part in place[:-1]:
                inner = inner[part]
            inner[place[-1]] = value
    for problem in problems_of(json.dumps(data, ensure_ascii=False)):  # JSON is YAML
        assert problem.line
        assert problem.hint
        assert problem.message
        assert len(str(problem)) < 25_000
        assert not re.search(r"[\x00-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]", str(problem))
