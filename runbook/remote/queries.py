"""Queries that the probes of one execution share: one `stat` for ten files instead of ten, and one `docker info`.

Answers are kept in variables of the script's shell, and only in scripts that change nothing, so no probe after a change
can read one. A probe that finds no answer runs its own command. It therefore prints the same output whether it runs
alone or with other probes, and reports its own errors. A query that hangs is reported for the first step that needs it.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.hashing import sha256
from runbook.remote.ssh.shell import SHARED, Piece, question

_PLAIN = re.compile(r"[\w./@:+-]+", re.ASCII)
"""Subjects that need no quotes, and that programs print as they are. Others are left to their probes."""

# No here-document: bash stores it in a file, which fails on a full disk.
_ASK = """\
_query() {{
{command}
}}
_answers=$(_query {subjects} </dev/null 2>/dev/null 9>&-)
_ifs=$IFS; IFS='
'; set -f
for _answer in $_answers; do
  case $_answer in
{cases}  esac
done
IFS=$_ifs; set +f
"""
_RUN_SHARED = """\
_query() {{
{command}
}}
{name}=$(_query </dev/null 2>/dev/null 9>&-) || unset {name}
"""


@dataclass(frozen=True)
class Query:
    """A read-only command that looks up many subjects at once, such as paths or packages.

    `command` is sh text that gets the subjects as `"$@"`. For each subject that it has an answer for, it prints a line
    as `sha256sum` does: the answer, two blanks, the subject. If a subject has several lines, the last one counts. Other
    output and the exit status are ignored.
    """

    command: str

    def variable(self, subject: str) -> str:
        """Return the name of the sh variable with the answer for `subject`. It is unset if there is no answer."""
        return f"_q{sha256(ascii((self.command, subject)).encode())[:16]}"

    def ask(self, subjects: Sequence[str]) -> str:
        """Return the sh text that runs the command and sets the variables of `subjects`. Each must match `_PLAIN`."""
        cases = "".join(f'    (*"  {name}") {self.variable(name)}=${{_answer%"  {name}"}};;\n' for name in subjects)
        return _ASK.format(command=question(self.command), subjects=" ".join(subjects), cases=cases)


Queries = tuple[tuple[Query, str], ...]
"""The queries of one probe, each with its subject."""


def setups(probes: Sequence[Queries]) -> list[str]:
    """Return the sh text to run before each of the `probes`, in their parent shell (`Piece.setup`).

    A query that is needed more than once runs before the first probe that needs it, for the subjects of all probes.
    """
    uses: dict[Query, list[tuple[int, str]]] = defaultdict(list)
    for index, queries in enumerate(probes):
        for query, subject in queries:
            if _PLAIN.fullmatch(subject):
                uses[query].append((index, subject))
    texts = [""] * len(probes)
    for query, pairs in uses.items():
        if len(pairs) > 1:
            indexes, subjects = zip(*pairs, strict=True)
            texts[indexes[0]] += query.ask(list(dict.fromkeys(subjects)))
    return texts


def probe_pieces(probes: Mapping[str, tuple[str, Queries]]) -> list[Piece]:
    """Return the pieces of an execution that changes nothing. `probes`: the script and the queries for each key."""
    texts = [question(script) for script, _ in probes.values()]
    of_queries = setups([queries for _, queries in probes.values()])
    return [
        Piece(key, text, short=True, setup=commands + queries)
        for key, text, commands, queries in zip(probes, texts, _shared_setups(texts), of_queries, strict=True)
    ]


def _shared_setups(texts: Sequence[str]) -> list[str]:
    """Return the sh text to run before each script: the `shared` commands that it is the first of several to need."""
    uses = Counter(name for text in texts for name in _shared_in(text))
    waiting = {name for name, count in uses.items() if count > 1}

    def commands_for(text: str) -> Iterator[str]:
        for name in _shared_in(text):
            if name in waiting:
                waiting.remove(name)
                command = question(SHARED[name])
                yield from commands_for(command)
                yield _RUN_SHARED.format(command=command, name=name)

    return ["".join(commands_for(text)) for text in texts]


def _shared_in(text: str) -> list[str]:
    return [name for name in re.findall(r"\$\{(_s[0-9a-f]{16})", text) if name in SHARED]
