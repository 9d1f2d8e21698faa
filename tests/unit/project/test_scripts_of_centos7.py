"""CentOS 7.2's shell and programs accept every script that the product can send."""

import json
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

from runbook._util.pipes import pipeline
from runbook.operations.additions import Undeclared
from tests.support.hosts.local import SHELLS
from tests.support.lint.centos7 import RULES, TABLE, ScriptError, commands, plain_pipes, violations
from tests.support.lint.scripts_sent import (
    HOSTS_RUN,
    RESTORED_FILE,
    SECRETS,
    VARIANTS,
    calls,
    collected,
    framed,
    kinds,
    parts,
    questions,
    saved_steps,
    site,
    steps_of,
    strings_of_sh,
)
from tests.support.needs import needs_program

pytestmark = pytest.mark.slow

PARSERS = {**SHELLS, "busybox": ["busybox", "ash"]}
"""dash, bash in POSIX mode, the bash 4.2 in RUNBOOK_OLD_BASH, if it is set, and the ash of busybox."""


@pytest.fixture(scope="module")
def scripts() -> Mapping[str, str]:
    with pytest.MonkeyPatch.context() as patched:
        for name in SECRETS:
            patched.setenv(name, f"the:secret-of-{name}")
        return collected()


# no script is missing


def test_every_kind_of_step_is_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in SECRETS:
        monkeypatch.setenv(name, f"the:secret-of-{name}")
    steps = [step for changes in VARIANTS.values() for step in steps_of(site(*changes))]
    assert kinds() - {Undeclared} == {type(step) for step in (*steps, *saved_steps(), RESTORED_FILE)}  # it only reports


def test_every_read_only_script_is_checked() -> None:
    assert calls(HOSTS_RUN) == set(questions(site()))


def test_only_the_core_creates_pieces() -> None:
    """So a script belongs to a fact, to a step, to `Hosts.run`, or to those that `collected` lists."""
    assert calls("Piece") == {
        "engine.applying.fetching._build_piece",
        "engine.undo.host_note.writing",
        "engine.applying.script_runner.ScriptRunner.send_script",
        "engine.applying.step_run.StepRun.begin_change",
        "engine.applying.step_run.StepRun.probe",
        "engine.hosts.Hosts._execute.run_on",
        "hosts.ssh.full_disks._measure_free_space",
        "hosts.ssh.relay._run_script",
        "hosts.ssh.session.SshSession._compute_sha256",
        "hosts.ssh.streams._Stream.start",
    }


NOT_SENT = {
    "\\$(\\w+)": "a regular expression",
    "\\$(?=": "a regular expression",
    "\\$(?:": "a regular expression",
    "if command -v curl >/dev/null; then curl -fsS": "an exported health check, which runs in the app's container",
    "set -eu\ntrap 'cat": "fills an exported volume, in a container",
    "check() {": "checks an exported volume, in a container",
    "tar -x\0f ": "prepares an exported sandbox, in a container",
    "[ -e \0 ] || mkdir -p ": "prepares an exported sandbox, in a container",
    "if it is one, change it; then ": "the hint for a guessed secret",
    "[`;&|": "a regular expression",
    "(?P<text>": "a regular expression",
    "(?P<escape>": "a regular expression",
    "(?: (?> (?: [^": "a regular expression",
    "re_match(": "a regular expression",
    "(?m)^(/.*)$(?:": "a regular expression",
    "/bin/sh -c 'eval": "the login's shell reads it, which may be csh; `collected` has the text that it evaluates",
    "while true; do (": "the document's app, which Mesos runs",
    "for name in ": "the command of MySQL's container, whose own shell reads it",
    "while sleep 10; do date": "the document's app, which Mesos runs",
    "while date -u +%T; do": "the temporary app, which Mesos runs",
    "\0: (cd ": "the export's hint for the operator's own shell",
    'sh \0 "$HOME/': "runs the export's secrets.sh, in the operator's own shell",
    "if the program needs an address": "a hint for an exported command",
    "`replace` it by $(": "a hint for an exported command",
    "next: cd ": "a hint for the operator's own shell",
    "systemctl (?:reset-failed ": "a regular expression",
    " && systemctl enable docker": "a regular expression",
}
"""The beginnings of strings that look like sh but are not sent in scripts."""


def only_advises(module: str) -> bool:
    """Return whether a module has rules and runs no script: the commands of its findings are for the operator."""
    return ".rules." in module and not any(call.startswith(f"{module}.") for call in calls(HOSTS_RUN))


def test_every_string_of_sh_is_checked(scripts: Mapping[str, str]) -> None:
    sent = "\n".join(scripts.values())
    missing = {
        f"runbook/{module.replace('.', '/')}.py:{line}": text
        for module, line, text in strings_of_sh()
        if not any(all(part in sent for part in reading) for reading in parts(text))
        and not text.startswith(tuple(NOT_SENT))
        and not only_advises(module)
    }
    assert missing == {}, "no script contains this sh: add a variant of its step or call to scripts_sent.py"


def test_the_exceptions_are_strings_of_sh() -> None:
    texts = [text for _, _, text in strings_of_sh()]
    assert len(texts) > 100
    for begin in NOT_SENT:
        assert any(text.startswith(begin) for text in texts), f"{begin!r} is no longer in the package"


# every script is accepted


@pytest.mark.parametrize("shell", [*SHELLS, pytest.param("busybox", marks=needs_program("busybox").marks)])
def test_every_shell_parses_the_scripts(scripts: Mapping[str, str], shell: str) -> None:
    def errors(text: str) -> str:
        checked = subprocess.run([*PARSERS[shell], "-n"], input=text.encode(), capture_output=True, check=False)
        return checked.stderr.decode() or ("" if checked.returncode == 0 else f"status {checked.returncode}")

    if errors("".join(map(framed, scripts.values()))):  # all at once, because most of the time is spent on processes
        assert {name: found for name, text in scripts.items() if (found := errors(framed(text)))} == {}


EXCLUDED = {
    "SC1010": "it takes 'then' and 'done' in messages for reserved words",
    "SC1090": "a file of the host, as its start script reads it",
    "SC2010": "`ls -l` of links in /proc, whose names are numbers, shows all their targets at once",
    "SC2034": "a counter that is only counted, and what a later question's part reads",
    "SC2043": "a loop over the parameters' list, which may have one element",
    "SC2046": "words are meant to be split: `set -- $(…)`",
    "SC2174": "of `mkdir -p -m 700` only the last directory is meant, its parent has the same line before it",
    "SC2194": "`case` of a word of the parameters",
    "SC2209": "`now=link`: the name of a program as a value",
}
"""Warnings of shellcheck (https://www.shellcheck.net/wiki) that do not apply, and why."""


def _shape(text: str) -> str:
    """Return a script without its values. Of scripts that differ only in them, one is checked."""
    return re.sub(r"'[^'\n]*'|/[\w./@:-]+|\b[0-9a-f]{12,}\b|^[A-Za-z0-9+/=]{4,76}$", "x", text, flags=re.MULTILINE)


@needs_program("shellcheck")
def test_shellcheck_finds_no_errors(scripts: Mapping[str, str], tmp_path: Path) -> None:
    files = {}
    for name, text in {_shape(text): (name, text) for name, text in scripts.items()}.values():
        files[str(tmp_path / f"{len(files)}.sh")] = name
        Path(list(files)[-1]).write_text(text)
    checked = subprocess.run(
        ["shellcheck", "--norc", "-s", "sh", "-S", "warning", "-e", ",".join(EXCLUDED), "-f", "json1", *files],
        capture_output=True,
        check=False,
    )
    comments = json.loads(checked.stdout)["comments"]
    assert [f"{files[c['file']]}:{c['line']}: SC{c['code']} {c['message']}" for c in comments] == []


def test_centos7_has_all_programs_and_options(scripts: Mapping[str, str]) -> None:
    rejected = {name: problems for name, text in scripts.items() if (problems := violations(text))}
    assert rejected == {}


def test_the_frame_is_accepted() -> None:
    assert violations(framed("echo 1")) == []


# no failure is hidden

HARMLESS_PIPES = {
    r"\| grep -q": "a test: after a failure, nothing matches",
    r"\| base64$|echo end; \}|status \$\?|\$\?\"; \} \| tail|'\^status": "a fact's last line shows any failure",
    r"^\{ docker logs .*status %s|^grep -aE -e \"\$4\"": "the last line has the status of `docker logs`",
    r"\| (head|tail) -n 1\b|\| sed 's/\S*(MainPID|\.\*)=//'": "one value, which is empty after a failure",
    r"\| awk '(END \{ print \$4 \}')?$": "one value, which is empty after a failure",
    r"^\} \| docker exec -i|done \| \{$|^_frames <&8": "the reader fails unless its input is whole",
    r"\| take$|run_yum -C": "a search for original packages, which are otherwise rebuilt",
    r"damaged=|print NR, \$i|yum clean expire-cache|^changes=": "it only explains a failure",
    r"head -c 16384$": "the warnings of tar; without their padding, the archive is cut",
    r"^for container in \$1; do echo": "only the shell feeds it",
    r"grep \^mesos-|MESOS_SLAVE_ID=\$slave": "a host may have no Docker, and processes end during the search",
    r"-t runbook 2>/dev/null|grep -o 'record ": "a host has only one of the two logs",
}
"""The pipes that need no `pipeline`, as patterns of their lines, and why."""
COLLECTS = "CollectDiagnostics"
"""This script takes what it can get from a broken host."""


def test_no_pipe_hides_a_failure(scripts: Mapping[str, str]) -> None:
    lines = {line for name, text in scripts.items() if COLLECTS not in name for line in plain_pipes(text)}
    unexplained = {line for line in lines if not any(re.search(pattern, line) for pattern in HARMLESS_PIPES)}
    assert unexplained == set(), "join these commands with `shell.pipeline`"
    assert [pattern for pattern in HARMLESS_PIPES if not any(re.search(pattern, line) for line in lines)] == []


def test_no_here_document_fails_unnoticed(scripts: Mapping[str, str]) -> None:
    """Its script has `set -e`, or it is the last command, or its status is tested, or a pipe takes it."""
    unnoticed = re.compile(r"(?m)^_END_\n(?![)}].*\||\s*\Z)")
    unguarded = {name: re.split(r"(?m)^set -e", text)[0] for name, text in scripts.items() if name != "frame"}
    assert [name for name, text in unguarded.items() if unnoticed.search(text)] == []


def test_the_lint_finds_plain_pipes() -> None:
    plain = ["a | b", "x=$(a | b)", "{ a; echo; } | b", "echo | a | b"]
    assert plain_pipes("\n".join([*plain, "a || b", "echo 'a | b' | c", pipeline("a", "b", "c")])) == plain


# the lint itself

REJECTED = {
    "systemctl show --value -p MainPID docker": "--value",
    "systemctl show -P MainPID docker": "-P",
    "systemctl revert docker": "revert",
    "systemctl kill --kill-whom=main docker": "--kill-whom",
    "systemctl start --wait x": "--wait",
    "timeout 5 systemctl is-system-running --wait": "--wait",
    "journalctl --since '3 min ago' -n 300 -u x": "--since with -n",
    "journalctl -n300 --since=-5min": "--since with -n",
    "journalctl --lines=5 --since today": "--since with -n",
    "x=$(journalctl -q --since yesterday -u x -n 20 | cut -c 1-80)": "--since with -n",
    "journalctl --grep error": "--grep",
    "journalctl -g error": "-g",
    "journalctl --output-fields=MESSAGE": "--output-fields",
    "docker image inspect x": "docker image",
    "docker container ls": "docker container",
    "if timeout 30 docker system df >/dev/null; then echo yes; fi": "docker system",
    "docker inspect a b": "several",
    "docker inspect --type container -f '{{.Id}}' $ids": "several",
    "docker ps -q | xargs -r docker inspect -f '{{.Id}}' one two": "several",
    "docker run --mount type=bind x": "--mount",
    "docker run --network host x": "--network",
    "docker run --init x": "--init",
    "docker logs --until 5m x": "--until",
    "docker pull -q x": "-q",
    "docker info -f '{{.Driver}}'": "without 2>/dev/null",
    "docker login --password-stdin": "docker login",
    "docker ps --format '{{- .ID}}'": "template function",
    "docker ps --format '{{slice .ID 0 4}}'": "template function",
    "stat --cached=never x": "--cached",
    "stat -c '%W %s' x": "format of stat",
    "stat -L -c %Hd x": "format of stat",
    "date -Iseconds": "with a colon",
    "date --iso-8601=seconds": "with a colon",
    "date --debug -d now": "--debug",
    "timeout -v 5 sleep 9": "-v",
    "timeout --verbose 5 sleep 9": "--verbose",
    "env -C /x true": "-C",
    "env -S 'a b'": "-S",
    "b2sum x": "b2sum",
    "base32 x": "base32",
    "basenc --base16 x": "basenc",
    "head -z x": "-z",
    "cut -z -f 1": "-z",
    "tail -z x": "-z",
    "tee -p x": "-p",
    "sha256sum --ignore-missing -c x": "--ignore-missing",
    "cp --update=none a b": "",
    "cp --debug a b": "--debug",
    "mv --exchange a b": "--exchange",
    "ls --zero": "--zero",
    "wc --total=only x": "--total",
    "numfmt -z 5": "-z",
    "printf %q x": "printf %q",
    "sync -f x": "sync -f",
    "sync x": "no operand",
    "ss -H -ltn": "-H",
    "ss -ltnpO": "-O",
    "ip -j addr": "-j",
    "ip -br addr": "-br",
    "nsenter -a -t 5 id": "-a",
    "nsenter --all -t 5 id": "--all",
    "flock --verbose 9": "--verbose",
    "logger --rfc5424 x": "--rfc5424",
    "lsns": "lsns",
    "setpriv --reuid 5 x": "setpriv",
    "find / -files0-from x": "-files0-from",
    "xargs -o vi": "-o",
    "sed --debug x": "--debug",
    "awk --csv x": "--csv",
    "awk 'BEGIN { print typeof(x) }'": "awk",
    "grep --no-ignore-case x": "--no-ignore-case",
    "ps -o pid,cgroupns": "column of ps",
    "pidwait x": "pidwait",
    "rpm -q --recommends x": "--recommends",
    "yum install --allowerasing x": "--allowerasing",
    "yum --best install x": "--best",
    "yum module list": "module",
    "dnf install x": "dnf",
    "marathon --version | head -n 1": "marathon",
    "v=$(timeout 20 marathon --version)": "marathon",
    "python3 -c 1": "python3",
    "wget -q http://127.0.0.1": "wget",
    "case $x in a) echo 1;; esac": "parenthesis",
    "case $x in (a) echo 1;; b) echo 2;; esac": "parenthesis",
    "case $x in\n  a|b) echo 1;;\nesac": "parenthesis",
    "case $x in\n  (a) echo 1;;\n  *) echo 2;;\nesac": "parenthesis",
    "y=$(if :; then :; fi; case $x in *a*) echo 1; esac)": "parenthesis",
    'case "$(uname -r)" in 3.*) echo 1;; esac': "parenthesis",
    "echo ${x:+'' \"$x\"}": "null string",
    "echo \"${x-''}\"": "null string",
    'echo ${x:-""}': "null string",
    "while read -r x; do :; done < <(ls)": "process substitution",
    "diff <(ls) x": "",
    "exec 8<&0": "a copy of standard input",
    "x=`uname`": "backquotes",
    'echo "it is `uname`"': "backquotes",
    "postrotate() { :; }\nsystemctl kill --signal=HUP rsyslog": "rotation",
    "echo $(": "cannot be parsed",
}
"""Samples that must be rejected, and a part of the reason."""


@pytest.mark.parametrize("sample", REJECTED)
def test_the_lint_rejects_unsupported_sh(sample: str) -> None:
    problems = violations(sample)
    assert any(REJECTED[sample] in problem for problem in problems), problems


ACCEPTED = (
    "systemctl enable --now x",  # RHEL's 219 has it
    "journalctl --since '3 min ago' -u x | tail -n 300",
    "journalctl -n 8 -u docker",
    "docker inspect --type container -f '{{.Id}} {{json .}}' \"$id\"",
    "docker info -f '{{.LiveRestoreEnabled}}' 2>/dev/null",
    "docker exec -i x sh -c 'mysql --batch'",
    "docker run -d --name x -p 1:2 -e A x:1 --not-ours",
    "stat -L -c '%s %.Y %U:%g %C %m' x",
    'date -d "$at" +%s.%N; TZ=UTC date -r x +%Y-%m-%dT%H:%M:%S',
    "sort -V x | base64 -w 0 | readlink -m y; mktemp -d /run/x.XXXXXX; ln -sr a b",
    "case $x in (a|'') ;; (*) echo \"${x:-none}\";; esac",
    "case $(uname -r) in\n  ('3 '*) echo 1;;\n  (\"$x\"*)\n    echo 2;;\nesac",
    "base64 -d > x <<'_END_'\nY2FzZSAkeCBpbiBhKSA7OyBlc2Fj\ncase $x in a) lsns;; esac\n_END_\necho 1",
    "# case $x in a) lsns;; esac\necho 'case $x in a) b2sum' # lsns",
    'f() { "$@"; }\nf lsns',
    'echo "${x%%*\\}}" "$((1 + 2))" $(echo $(echo ")"))',
)
"""Samples that must be accepted."""


@pytest.mark.parametrize("sample", ACCEPTED)
def test_the_lint_accepts_supported_sh(sample: str) -> None:
    assert violations(sample) == []


def test_the_lint_finds_commands_everywhere() -> None:
    script = 'a; if b && ! c "$(d $(e) "${x:-$(f)}")"; then (g) | h & fi\n{ i; }\nj() { k; }\ncase $(l) in (m) n;; esac'
    calls, functions = commands(script)
    assert sorted(command.words[0] for command in calls if command.words[0] != "case") == list("abcdefghikln")
    assert functions == {"j"}
    with pytest.raises(ScriptError):
        commands('echo "open')


def test_every_row_names_its_source() -> None:
    assert all(entry.get("source") or "builtin" in entry for entry in TABLE["programs"].values())
    assert all(rule.source and rule.why for rule in RULES)
