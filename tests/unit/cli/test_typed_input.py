"""Input as people type and save it: it gives the result of a clean file, or a message that names the cause."""

import codecs
import io
import json
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.table import Table
from rich.text import Text

from runbook import secrets
from runbook._util.paths import NotText, decode
from runbook.cli import main
from runbook.cli.common import cut_off
from runbook.errors import ParameterError, SecretError, SigningError
from runbook.secrets import SecretReference
from runbook.signing import allowed_signers
from runbook.site import Site, json_source, limits, read_apps
from runbook.site import settings as operator_settings
from runbook.views.terminal import SafeConsole

SITE = """\
# 二号机房的集群
name: mine
ssh:
  user: deploy
  port: 22
hosts:
  - name: a
    address: 192.0.2.1
    roles: [docker]
  - {name: b, address: 192.0.2.2, roles: [docker]}
mesos:
  slave:
    cpus: 1.5
    mem: 2048
require_reason: true
apps:
  web:
    cmd: sleep 100
    labels:
      owner: Anna
"""
APP = '{\n  "id": "web",\n  "mem": 64,\n  "labels": {"owner": "张三"}\n}\n'


def parsed(text: str) -> dict[str, Any]:
    return Site.parse(text, Path("mine.yml")).masked()


def refusal(load: Callable[[], object]) -> str:
    """Return the only problem of some input, without its hint."""
    with pytest.raises(ParameterError) as caught:
        load()
    (problem,) = caught.value.problems
    assert problem.hint
    return f"{problem.line}: {problem.field}: {problem.message}"


# encodings

SAVED: dict[str, Callable[[str], bytes]] = {
    "bom": lambda text: text.encode("utf-8-sig"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "notepad": lambda text: codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le"),
    "big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "utf-16 without a mark": lambda text: text.encode("utf-16-le"),
    "utf-32": lambda text: text.encode("utf-32"),
    "no final newline": lambda text: text.rstrip().encode(),
    "empty lines at the end": lambda text: f"{text}\n\n".encode(),
}


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_each_kind_of_file_is_read_however_it_was_saved(
    save: Callable[[str], bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def saved(name: str, text: str) -> Path:
        (tmp_path / name).write_bytes(save(text))
        (tmp_path / name).chmod(0o600)
        return tmp_path / name

    assert Site.load(saved("mine.yml", SITE)).masked() == parsed(SITE)
    assert read_apps(saved("web.json", APP)) == {"web": {"mem": 64, "labels": {"owner": "张三"}}}
    assert (
        SecretReference(f"file:{saved('secret', 'Correct horse 1' + chr(10))}").resolve().reveal() == "Correct horse 1"
    )
    monkeypatch.setenv(operator_settings.FILE, str(saved("settings.yml", "signing:\n  key: agent\n")))
    assert operator_settings.load().signing.key == "agent"
    key = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    (signer,) = allowed_signers.AllowedSigners.load(saved("signers", f"anna {key}\n# 张三\n")).signers
    assert signer.principals == "anna"


def test_bytes_of_another_encoding_are_not_read_as_utf_8_by_chance(tmp_path: Path) -> None:
    file, comment = tmp_path / "mine.yml", "# ついて\n".encode("shift_jis")  # it has the bytes of U+0082
    file.write_bytes(comment + SITE.encode("gb18030"))
    assert Site.load(file).masked() == parsed(SITE)
    file.write_bytes(SITE.replace("Anna", "目录").encode("gb18030"))  # the bytes of U+013F and U+00BC
    assert refusal(lambda: Site.load(file)) == "20: : not UTF-8 text"


def test_gb18030_works_in_comments_and_is_named_in_values(tmp_path: Path) -> None:
    file = tmp_path / "mine.yml"
    file.write_bytes(SITE.encode("gb18030"))
    assert Site.load(file).masked() == parsed(SITE)
    file.write_bytes(SITE.replace("Anna", "张三").encode("gb18030"))
    assert refusal(lambda: Site.load(file)) == "20: : not UTF-8 text"
    file.write_bytes(SITE.replace("Anna", "'no. # 张三'").encode("gb18030"))
    assert refusal(lambda: Site.load(file)) == "20: : not UTF-8 text"
    (tmp_path / "web.json").write_bytes(APP.encode("gb18030"))
    assert refusal(lambda: read_apps(tmp_path / "web.json")) == "4: : not UTF-8 text"


def test_gb18030_works_in_comments_of_signers_and_is_named_in_principals(tmp_path: Path) -> None:
    key = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    (tmp_path / "signers").write_bytes(f"# 张三\nanna {key} 张三\n张三 {key}\n".encode("gb18030"))
    with pytest.raises(SigningError, match="signers:3: not UTF-8 text"):
        allowed_signers.AllowedSigners.load(tmp_path / "signers")


@pytest.mark.parametrize("text", ["Correct horse 1 \n", " Correct horse 1", "Correct horse 1\u3000", "\u200bhorse"])
def test_a_blank_at_an_end_of_a_secret_is_named(text: str, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(text, encoding="utf-8")
    (tmp_path / "secret").chmod(0o600)
    with pytest.raises(SecretError, match="with a blank or invisible character") as caught:
        SecretReference(f"file:{tmp_path}/secret").resolve()
    assert "horse" not in str(caught.value)


@pytest.mark.parametrize("text", ["", "# signing:\n#   key: agent\n", "signing:\n#  key: agent\n"])
def test_empty_settings_are_no_settings(text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "settings.yml").write_text(text)
    monkeypatch.setenv(operator_settings.FILE, str(tmp_path / "settings.yml"))
    assert operator_settings.load() == operator_settings.OperatorSettings()


# spellings


@pytest.mark.parametrize(
    ("clean", "typed"),
    [
        ("port: 22", "port: 22\t"),
        ("port: 22", "port:\t22 \t# ssh"),
        ("port: 22", "port: 22\n\n  #\tnote"),
        ("ssh:", "ssh:\t"),
        ("mem: 2048", "mem: 2G"),
        ("mem: 2048", "mem: 2048 MB"),
        ("mem: 2048", "mem: 2GiB"),
        ("true", "Yes"),
        ("true", "on"),
        ("cmd: sleep 100", "cmd: |\n      sleep 100"),
        ("cmd: sleep 100", "cmd: >\n      sleep\n      100"),
        ("mesos:", "docker:\napprovals:\nimages:\nmesos:\n  master:"),
        (
            "[docker]\n  - {name: b, address: 192.0.2.2, roles: [docker]}",
            "&all [docker]\n  - {name: b, address: 192.0.2.2, roles: *all}",
        ),
        ("ssh:\n  user: deploy", "x-a: &a {user: deploy, port: 1}\nx-b: &b {user: other}\nssh:\n  <<: [*a, *b]"),
    ],
)
def test_another_spelling_gives_the_same_site(clean: str, typed: str) -> None:
    assert clean in SITE
    assert parsed(SITE.replace(clean, typed)) == parsed(SITE)


@pytest.mark.parametrize(
    ("clean", "typed", "line", "character"),
    [
        ("name: mine", "name：mine", 2, "："),
        ("name: mine", "name： mine", 2, "："),
        ("mem: 2048", "mem：2048", 14, "："),
        ("cpus: 1.5", "cpus：1.5", 13, "："),
        ("cpus: 1.5", "cpus: 1。5", 13, "。"),
        ("owner: Anna", "owner：Anna", 19, "："),
        ("  user: deploy", "\u3000user: deploy", 4, "\u3000"),
        ("user: deploy", "user:\u00a0deploy", 4, "\u00a0"),
        ("user: deploy", "user: deploy\u3000", 4, "\u3000"),
        ("user: deploy", "user: “deploy”", 4, "“"),
        ("user: deploy", "user: “deploy", 4, "“"),
        ("cmd: sleep 100", "cmd: ‘sleep 100’", 18, "‘"),
        ("cmd: sleep 100", "args: [sleep，100]", 18, "，"),
        ("port: 22", "port: ２２", 5, "２"),
        ("    roles: [docker]", "    roles: [docker、registry]", 9, "、"),
        ("    roles: [docker]", "    roles: 【docker】", 9, "【"),
        ("name: b, address", "name: b，address", 10, "，"),
    ],
)
def test_a_lookalike_is_named_with_its_line(clean: str, typed: str, line: int, character: str) -> None:
    problem = refusal(lambda: parsed(SITE.replace(clean, typed)))
    assert problem.startswith(f"{line}: ")
    assert f"'{character}' (U+{ord(character):04X}, " in problem


def test_a_fence_of_markdown_is_named() -> None:
    assert "1: : a value begins with `, or the line is a Markdown code fence" in refusal(
        lambda: parsed(f"```yaml\n{SITE}```\n")
    )


def test_chinese_text_is_kept() -> None:
    site = parsed(
        SITE.replace("Anna", "张三（运维），“值班”") + "approvals: [{gate: kill-task, reason: “维护：周末”}]\n"
    )
    assert site["apps"]["web"]["labels"] == {"owner": "张三（运维），“值班”"}
    assert site["approvals"][0]["reason"] == "“维护：周末”"


def test_two_ports_in_a_list_are_ambiguous() -> None:
    problem = refusal(lambda: parsed(SITE.replace("mem: 2048", "ports: [8400, 9100]")))
    assert problem == "14: mesos.slave.ports: ambiguous: the two ports 8400 and 9100, or all ports from 8400 to 9100"


# limits

LAUGHS = "x-0: &a0 [a]\n" + "".join(f"x-{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12)) + "name: *a12\n"
MERGES = "x-0: &a0 {}\n" + "".join(f"x-{n + 1}: &a{n + 1} {{<<: [{f'*a{n}, ' * 9}]}}\n" for n in range(12)) + "<<: *a12"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (LAUGHS, "aliases expand to more than 100,000 values"),
        (MERGES, "aliases expand to more than 100,000 values"),
        (f"x-a: &a {'a' * 50_000}\nname: [{'*a, ' * 100}]", "or 4 MiB of text"),
        ("name: &a [*a]", "more than 50 lists or mappings"),
        ("ssh: &a {<<: *a}", "more than 50 lists or mappings"),
        (f"hosts: [{'a, ' * 5001}]", "5,001 hosts, and the limit is 5,000"),
    ],
    ids=["aliases", "merges", "texts", "recursive alias", "recursive merge", "hosts"],
)
def test_input_beyond_a_limit_is_refused(text: str, expected: str) -> None:
    assert expected in refusal(lambda: parsed(text))


def test_the_limit_of_size_is_named(tmp_path: Path) -> None:
    (tmp_path / "mine.yml").write_bytes(b"#" * (limits.LARGEST_FILE + 1))
    assert "larger than the limit of 4 MiB" in refusal(lambda: Site.load(tmp_path / "mine.yml"))


def test_the_manual_states_the_limits() -> None:
    page = (Path(__file__).parents[3] / "docs" / "reference" / "limits.md").read_text(encoding="utf-8")
    stated = {
        "size of a YAML file": f"{limits.LARGEST_FILE >> 20} MiB",
        "size of a JSON file": f"{limits.LARGEST_JSON_FILE >> 20} MiB",
        "size of a secret file": f"{secrets.LONGEST >> 10} KiB",
        "size of an allowed signers file": f"{allowed_signers.LARGEST >> 20} MiB",
        "nesting depth": f"{limits.DEEPEST}",
        "values in a JSON file": f"{limits.MOST_JSON_VALUES:,}",
        "values in a YAML file": f"{limits.MOST_YAML_VALUES:,}",
        "data added by YAML aliases": f"{limits.MOST_ALIASED:,} values",
        "hosts per site": f"{limits.MOST_HOSTS:,}",
        "apps per site": f"{limits.MOST_APPS:,}",
        "problems collected": f"{limits.MOST_PROBLEMS:,}",
        "length of a number": f"{limits.LONGEST_NUMBER} characters",
    }
    assert [name for name, limit in stated.items() if not re.search(rf"\| {name}[^|]*\| {limit}\b", page)] == []


# the command line


@pytest.mark.parametrize("age", ["3m", "3M", "3 m"])
def test_an_ambiguous_age_deletes_nothing(age: str, tmp_path: Path) -> None:
    done = CliRunner().invoke(main, ["record", "prune", str(tmp_path), "--keep", age, "--yes"])
    assert done.exit_code == 2
    assert "ambiguous: write 3min for minutes, or 3mo for months" in done.stderr


@pytest.mark.parametrize(("age", "hours"), [("120min", 2), ("3mo", 93 * 24), ("3 Months", 93 * 24), ("1 day", 24)])
def test_ages(age: str, hours: int) -> None:
    before = datetime.now(UTC)
    assert before <= cut_off(age) + timedelta(hours=hours) <= datetime.now(UTC)


def test_prune_states_its_cut_off(tmp_path: Path) -> None:
    done = CliRunner().invoke(main, ["record", "prune", str(tmp_path), "--keep", "2016-05-01"])
    assert done.stderr == "cut-off: closed before 2016-05-01 00:00:00+00:00; 0 of 0 records to remove\n"


@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        ([".", "--outcome", "faild"], 2),
        ([".", "--outcome", "Would-Change"], 0),
        ([".", "--since", "3x"], 2),
    ],
)
def test_a_list_is_never_empty_because_of_a_typing_error(
    arguments: list[str], status: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert CliRunner().invoke(main, ["record", "list", *arguments]).exit_code == status


def test_escape_sequences_in_text_are_shown_and_colours_remain() -> None:
    stream, table = io.StringIO(), Table("file")
    table.add_row(Text("a\x1b]0;title\x9b2J"))
    console = SafeConsole(file=stream, force_terminal=True, color_system="standard", no_color=False, width=80)
    console.print(Text("b\x1b[2J", style="red"), soft_wrap=True)
    console.print(table)
    assert "\x1b[31mb␛[2J\x1b[0m" in stream.getvalue()
    assert not re.search("\x1b(?!\\[[0-9;]*m)|\x9b", stream.getvalue())


# anything

SEEDED = settings(max_examples=150, deadline=None, derandomize=True)
PIECES = st.sampled_from(
    [
        *"\t\n\r\0 :,-#[]{}\"'&*!|>?%\\，：“\u3000\ufeff\x1b",
        *(
            "&a ",
            "*a",
            "<<: ",
            "<<: *a\n",
            "!!int ",
            "!!map ",
            "!!str ",
            "? ",
            "null",
            "true",
            "1e999",
            "-0",
            "../",
            "/",
        ),
        *(
            '"apps": ',
            '"groups": [',
            '"secret"',
            '"id": ',
            "{secret: x}",
            "[]",
            "{}",
            "\\ud800",
            "x-a: &a",
            "1.5",
            "2G",
        ),
    ]
)
EDITS = st.lists(st.tuples(st.floats(0, 1), st.integers(0, 12), PIECES), min_size=1, max_size=3)
GROUP = {
    "id": "g",
    "dependencies": ["/x"],
    "apps": [{"id": "a", "mem": 1, "env": {"A": "b"}, "dependencies": ["../b"]}],
}
JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**62), 2**62) | st.text('a/.\\"\n,:{é', max_size=5) | st.just(0.5),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(
                ["id", "apps", "groups", "app", "env", "secret", "secrets", "dependencies", "container", "cmd"]
            ),
            inner,
            max_size=4,
        )
    ),
    max_leaves=12,
)


def edited(text: str, edits: list[tuple[float, int, str]]) -> str:
    for share, removed, piece in edits:
        position = int(share * len(text))
        text = text[:position] + piece + text[position + removed :]
    return text


def assert_loads_or_explains(load: Callable[[], object]) -> None:
    """Any other exception fails the test."""
    try:
        json.dumps(load(), ensure_ascii=False).encode()
    except ParameterError as error:
        problems = error.problems
    else:
        problems = ()
    assert all(problem.message and problem.hint and "\x1b" not in str(problem) for problem in problems)


@pytest.fixture(scope="module")
def scratch(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("fuzz")


@SEEDED
@given(EDITS)
def test_any_edit_of_parameters(edits: list[tuple[float, int, str]]) -> None:
    assert_loads_or_explains(lambda: parsed(edited(SITE, edits)))


@SEEDED
@given(EDITS, st.sampled_from(["x.json", "x.yml"]))
def test_any_edit_of_an_app_file(scratch: Path, edits: list[tuple[float, int, str]], name: str) -> None:
    (scratch / name).write_text(edited(json.dumps(GROUP, indent=1), edits), encoding="utf-8")
    assert_loads_or_explains(lambda: read_apps(scratch / name))


@SEEDED
@given(JSON, st.sampled_from([None, 1]))
def test_any_json_is_read_as_the_standard_library_reads_it(scratch: Path, data: Any, indent: int | None) -> None:
    assert json_source.parse_apps(json.dumps(data, indent=indent), Path("x.json"))[1] == data
    for content in (data, {"id": "a", **data} if isinstance(data, dict) else {"id": "a", "dependencies": data}):
        (scratch / "x.json").write_text(json.dumps(content), encoding="utf-8")
        assert_loads_or_explains(lambda: read_apps(scratch / "x.json"))


@SEEDED
@given(st.sampled_from([b"", codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF32_BE]), st.binary(), st.booleans())
def test_any_bytes_are_text_or_have_a_line(mark: bytes, content: bytes, lenient: bool) -> None:
    try:
        text, line = decode(mark + content, "replace" if lenient else "strict"), 1
    except NotText as error:
        text, line = "", error.line
    assert b"\r" not in text.encode()
    assert 1 <= line <= len(content) + 1
