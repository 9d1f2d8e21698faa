"""What is shown of a script: its text without payloads and secrets, and its main lines."""

import base64

import pytest

from runbook._util.hashing import sha256
from runbook._util.shell_text import quote
from runbook.hosts.executions.execution import MAIN, main_lines
from runbook.hosts.executions.script_text import KEPT, shown, shown_output
from runbook.hosts.ssh.shell import heredoc
from runbook.steps import yum

PLANTED = "zebra-crossing-7"
ENCODED = base64.b64encode(PLANTED.encode()).decode()


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (f"base64 -d > f {heredoc(PLANTED.encode())}\nsync\n", "base64 -d > f <<'_END_'\n‹content›\n_END_\nsync\n"),
        (f"cat > f <<EOF\n{PLANTED}\nEOF\nsync", "cat > f <<EOF\n‹content›\nEOF\nsync"),
        (f'cat <<-"E" | tee f\n\t{PLANTED}\n\tE\n', 'cat <<-"E" | tee f\n‹content›\n\tE\n'),
        (f"cat > f <<'END-OF-IT'\nEND\n{PLANTED}\nEND-OF-IT\n", "cat > f <<'END-OF-IT'\n‹content›\nEND-OF-IT\n"),
        (f"cat > f <<EOF\n{PLANTED}", "cat > f <<EOF\n‹content›\n"),
        (f"tee f <<< '{PLANTED} b'; sync", "tee f <<< ‹content›; sync"),
        (f"echo {ENCODED} | base64 -d > f", "echo ‹content› | base64 -d > f"),
        (f"printf %s '{ENCODED}'|base64 --decode", "printf %s '‹content›'|base64 --decode"),
        (f'[ "$s" = {sha256(PLANTED.encode())} ] || exit 1', '[ "$s" = ‹hash› ] || exit 1'),
        (f"export A={quote(f'it is {PLANTED}' + chr(39) + chr(10) + PLANTED)}\nrun", "export A='***'\nrun"),
        (f"export A=1 B='{PLANTED}'; run", "export A=*** B='***'; run"),
        (f"serve --password {PLANTED} --port 1", "serve --password *** --port 1"),
    ],
)
def test_payloads_and_secrets_are_left_out(script: str, expected: str) -> None:
    assert shown(script) == expected


def test_a_here_document_inside_quotes_is_left_out() -> None:
    inner = f"base64 -d {heredoc(PLANTED.encode())}"
    assert ENCODED not in shown(f"sh -c {quote(inner)}\nsync\n")
    assert shown(f"sh -c {quote(inner)}\nsync\n").endswith("\nsync\n")


@pytest.mark.parametrize(
    "script",
    [
        yum.install_exactly("mesos", "0.28.0-2"),
        f"docker pull web@sha256:{'a' * 64}",
        "echo $((1 << 20))\necho $((1<<bits+1))\nsync\n",
        "grep -c '<<EOF' /etc/x\nsystemctl stop x\n",
    ],
    ids=["yum", "digest", "shift", "quoted"],
)
def test_everything_else_stays_as_it_was_sent(script: str) -> None:
    assert shown(script) == script


def test_the_main_lines_are_the_marked_ones_or_else_the_first() -> None:
    assert main_lines(f"f() {{ :; }}\n{MAIN}stop a\nwait\n{MAIN}\n  start a\n") == ["stop a", "start a"]
    assert main_lines("set -e\n# why\nrm a\nrm b\n") == ["rm a"]
    assert main_lines("") == []


def test_an_output_has_no_hash_encoded_content_or_secret() -> None:
    content = base64.encodebytes(f"{PLANTED}\n".encode() * 9).decode()
    output = f"{sha256(b'x')}  -\n{content}digest: sha256:{'b' * 64}\nran with token={PLANTED}\n"
    assert shown_output(output) == f"‹hash›  -\n‹content›\ndigest: sha256:{'b' * 64}\nran with token=***"


def test_a_long_output_keeps_both_ends_and_says_what_it_lacks() -> None:
    output = "first\n" + "a line\n" * KEPT + "last"
    cut = shown_output(output)
    assert cut.startswith("first\n")
    assert cut.endswith("\nlast")
    assert f"\n‹{len(output) - 2 * KEPT:,} characters left out›\n" in cut
