"""The order of rsyslog's rules: find the rule that discards a program's lines before the runbook's rules see them.

rsyslog applies the rules of its files in the order in which they are included, and a rule with `stop` (or `~`) ends the
processing of a message. Conditions are evaluated for the lines that the daemons log: facility `user`, severity
`info`, and the name of the program. A condition on anything else, such as the text of a message, is undecided, and its
rule is not reported.

Sources: rsyslog's documentation, 'Filter Conditions', 'Expressions', 'include', 'Legacy Configuration';
rsyslog.conf(5).
"""

import fnmatch
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.engine.change import Change
from runbook.engine.step import check_path
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, matching_files, text_of
from runbook.steps.units import ReportOnlyStep

MAIN = "/etc/rsyslog.conf"
FACILITY, SEVERITY = "user", 6
"""Facility and severity of the daemons' lines: their start scripts call `logger -p user.info`."""
_SEVERITIES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
_SYNONYMS = {"panic": "emerg", "error": "err", "warn": "warning"}
_INCLUDE = re.compile(r"\s*(?:\$IncludeConfig\s+(\S+)|include\s*\(.*?file\s*=\s*\"([^\"]+)\".*\))", re.DOTALL)
_PROPERTY_FILTER = re.compile(
    r":\s*([\w$!-]+)\s*,\s*(!?)(\w+)\s*,\s*\"((?:[^\"\\]|\\.)*)\"\s*(.*)", re.DOTALL
)  # `:property, [!]compare, "value" action`
_DISCARD = re.compile(r"(?:stop|~|discard)\s*")


# statements


@dataclass(frozen=True)
class Statement:
    """One statement of an rsyslog configuration: its file, its first line number, and its text without comments."""

    file: str
    line: int
    text: str

    def __str__(self) -> str:
        return f"{self.file} line {self.line}"


_LEXEME = re.compile(
    r"""(?P<quoted> "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' ) | (?P<ignored> \#[^\n]* | [ \t]*\\\n ) | .""",
    re.DOTALL | re.VERBOSE,
)
_DEPTH = {"(": 1, "{": 1, ")": -1, "}": -1}


def statements(file: str, text: str, first: int = 1) -> Iterator[Statement]:
    """Yield the statements in `text`, a part of `file` that begins at line number `first`.

    A statement ends with its line, unless brackets are open or the action after `then` is missing.
    """
    current, begin, depth, line = "", first, 0, first
    for lexeme in _LEXEME.finditer(f"{text}\n"):
        part = lexeme.group()
        if not current:
            begin = line
        line += part.count("\n")
        if lexeme["ignored"] or (not current and part.isspace()):
            continue
        depth += _DEPTH.get(part, 0)
        if part == "\n" and depth <= 0 and not re.match(r"if\b(?!.*\bthen\b\s*\S)", current, re.DOTALL):
            yield Statement(file, begin, current.strip())
            current, depth = "", 0
        else:
            current += part
    if current.strip():
        yield Statement(file, begin, current.strip())


def _split_block(text: str) -> tuple[str, str]:
    """Split a text that begins with a brace into the content of the braces and the text after them."""
    depth = 0
    for lexeme in _LEXEME.finditer(text):
        depth += _DEPTH.get(lexeme.group(), 0)
        if not depth:
            return text[1 : lexeme.start()], text[lexeme.end() :]
    return text[1:], ""


def discarding(rules: Iterable[Statement], program: str) -> Statement | None:
    """Return the first statement that discards all lines of a program; None if no statement does."""
    matches: bool | None = False
    is_other_programs_block = False
    for rule in rules:
        text = rule.text
        if block := re.fullmatch(r"!([+-]?)(\S+)", text):  # BSD notation: the next rules apply to these programs
            is_other_programs_block = block[2] != "*" and ((program in block[2].split(",")) is (block[1] == "-"))
            continue
        if text.startswith("&"):
            action = text[1:].strip()
        elif condition := re.fullmatch(r"if\b(.*?)\bthen\b(.*)", text, re.DOTALL):
            matches, action = evaluated(condition[1], program), condition[2].strip()
            if action.startswith("{"):
                if inner := _find_discard_in_branch(rule, action, matches, program):
                    return inner
                continue
        elif prop := _PROPERTY_FILTER.fullmatch(text):
            matches = _compare_property(prop[1], prop[3], prop[4], program)
            matches = not matches if prop[2] and matches is not None else matches
            action = prop[5].strip()
        elif selector := re.fullmatch(r"([\w*,!=.;-]+\.[\w*,!=.;-]+)\s+(\S.*)", text, re.DOTALL):
            matches, action = _matches_selector(selector[1]), selector[2].strip()
        elif re.search(r"(?:^|[\s)}])(?:stop|~)$", text):  # in a block, perhaps after another action on the same line
            return rule
        else:
            continue
        if matches and not is_other_programs_block and _DISCARD.fullmatch(action):
            return rule
    return None


def _find_discard_in_branch(rule: Statement, action: str, matches: bool | None, program: str) -> Statement | None:
    """Return the statement that discards a program's lines in one branch of `if … then {…} else {…}`, or None.

    `action`: the text after `then`. `matches`: the value of the condition, which selects the branch; None if undecided.
    """
    if matches is None:
        return None
    branch, rest = _split_block(action)
    if not matches:
        branch = re.sub(r"^\s*else\b\s*", "", rest)
        branch = _split_block(branch)[0] if branch.startswith("{") else branch
    line = rule.line + rule.text[: rule.text.find(branch)].count("\n")
    return discarding(statements(rule.file, branch, line), program)


# conditions: True, False, or None if undecided

_SIGN = r"\s*(?P<sign>==|!=|<=|>=|<|>|contains_i|startswith_i|contains|startswith|isequal)\s*"
_VALUE = r"(?P<value>'[^']*'|\"[^\"]*\"|\d+|\[[^\]]*\])"
_TERM = re.compile(
    r"re_match(?:_i)?\s*\(\s*\$(?P<subject>[\w!.-]+)\s*,\s*(?P<pattern>'[^']*'|\"[^\"]*\")\s*\)"
    r"|(?!(?:and|or|not)\b)(?:\$(?P<name>[\w!.-]+)|\b[a-z]\w*(?:\s*\([^()]*\))?)"
    rf"(?:{_SIGN}{_VALUE})?"
)
"""A comparison, a function or a variable."""
_DIGITS = {False: "0", None: "1", True: "2"}
_REDUCTIONS: Sequence[tuple[str, Callable[[re.Match[str]], str]]] = (
    (r"\(\s*([012])\s*\)", lambda match: match[1]),
    (r"\bnot\s*([012])", lambda match: str(2 - int(match[1]))),
    (r"([012])\s*and\s*([012])", lambda match: min(match[1], match[2])),
    (r"([012])\s*or\s*([012])(?!\s*and)", lambda match: max(match[1], match[2])),
)
"""The boolean operators in order of precedence, for the digits 0 (False), 1 (undecided) and 2 (True)."""


def evaluated(expression: str, program: str) -> bool | None:
    """Return whether an rsyslog condition holds for the log lines of a program; None if it is undecided.

    Each term is replaced by a digit for its truth value (`_DIGITS`), and the operators are applied until one digit
    remains. If anything else remains, the condition is undecided.
    """
    text, before = _TERM.sub(lambda match: _DIGITS[_evaluate_term(match, program)], expression), ""
    while text != before:
        before = text
        for pattern, operation in _REDUCTIONS:
            text = re.sub(pattern, operation, text, count=1)
            if text != before:
                break
    return {"0": False, "2": True}.get(text.strip())


def _evaluate_term(match: re.Match[str], program: str) -> bool | None:
    """Return the truth value of a match of `_TERM` for a program's lines; None if it is undecided."""
    if match["subject"]:
        return _compare_property(match["subject"], "regex", match["pattern"][1:-1], program)
    if not (match["name"] and match["value"]):
        return None
    alternatives = re.findall(r"'[^']*'|\"[^\"]*\"|\d+", match["value"])  # a value, or a list: one match suffices
    results = {_compare_property(match["name"], match["sign"], text.strip("'\""), program) for text in alternatives}
    return True if True in results else None if None in results else False


_COMPARISONS: Mapping[str, Callable[[str, str], bool]] = {
    "==": operator.eq,
    "isequal": operator.eq,
    "!=": operator.ne,
    "<": lambda subject, value: int(subject) < int(value),
    "<=": lambda subject, value: int(subject) <= int(value),
    ">": lambda subject, value: int(subject) > int(value),
    ">=": lambda subject, value: int(subject) >= int(value),
    "contains": operator.contains,
    "contains_i": lambda subject, value: value.lower() in subject.lower(),
    "startswith": str.startswith,
    "startswith_i": lambda subject, value: subject.lower().startswith(value.lower()),
    "regex": lambda subject, value: re.search(value, subject) is not None,
    "ereregex": lambda subject, value: re.search(value, subject) is not None,
}


def _compare_property(name: str, sign: str, value: str, program: str) -> bool | None:
    """Compare a property of the daemons' lines with a value; None for an unknown property or an invalid value."""
    properties = {
        "programname": program,
        "app-name": program,
        "syslogtag": f"{program}[1]:",
        "syslogfacility": "1",
        "syslogfacility-text": FACILITY,
        "syslogseverity": str(SEVERITY),
        "syslogseverity-text": _SEVERITIES[SEVERITY],
    }
    if name.lower() not in properties or sign not in _COMPARISONS:
        return None
    try:
        return _COMPARISONS[sign](properties[name.lower()], value)
    except ValueError, re.error:
        return None


def _matches_selector(selector: str) -> bool:
    """Return whether a selector (`*.info;mail.none`) matches the daemons' lines. Later parts override earlier ones."""
    selected = False
    for part in selector.split(";"):
        facilities, _, priority = part.rpartition(".")
        if not {FACILITY, "*"} & set(facilities.split(",")):
            continue
        negated, name = priority.startswith("!"), priority.lstrip("!=")
        name = _SYNONYMS.get(name, name)
        if name == "none":
            selected = False
        elif name == "*" or name in _SEVERITIES:
            limit = len(_SEVERITIES) if name == "*" else _SEVERITIES.index(name)
            hit = limit == SEVERITY if "=" in priority[:2] else limit >= SEVERITY
            selected = (selected and not hit) if negated else (selected or hit)
    return selected


# the step


@dataclass(frozen=True)
class RuleOrder(ReportOnlyStep):
    """rsyslog includes the file `config`, and no earlier rule discards the lines of `programs`.

    The step only reports differences; it changes nothing.
    """

    config: str
    programs: tuple[str, ...]

    def __post_init__(self) -> None:
        check_path(self.config)

    @property
    def reads(self) -> frozenset[str]:
        return frozenset({MAIN})

    @property
    def label(self) -> str:
        return f"rules before {self.config}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (FileText(MAIN),)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        main = text_of(host, MAIN)
        if main is None:
            return None  # rsyslog is not installed, which the step for its service reports
        earlier = self._read_earlier_rules(host, main)
        if earlier is None:
            summary = f"{MAIN} does not include {self.config}, so rsyslog does not apply its rules"
            diff = f"-{MAIN}: $IncludeConfig {self.config}\n"
            return Change(f"{summary}: the runbook leaves it as is", diff, kept=True)
        programs: dict[Statement, list[str]] = {}
        for program in self.programs:
            if rule := discarding(earlier, program):
                programs.setdefault(rule, []).append(program)
        if not programs:
            return None
        summary = "; ".join(f"{rule} discards the lines of {', '.join(names)}" for rule, names in programs.items())
        diff = "".join(f"+{rule}: {line}\n" for rule in programs for line in rule.text.splitlines())
        return Change(f"{summary} before {self.config}: the runbook leaves it as is", diff, kept=True)

    def _read_earlier_rules(self, host: HostFacts, main: str) -> list[Statement] | None:
        """Return the statements that rsyslog reads before the file `config`; None if that file is not included."""
        earlier: list[Statement] = []
        for statement in statements(MAIN, main):
            include = _INCLUDE.match(statement.text)
            if include is None:
                earlier.append(statement)
                continue
            pattern = include[1] or include[2]
            pattern = f"{pattern}*" if pattern.endswith("/") else pattern
            includes_ours = fnmatch.fnmatchcase(self.config, pattern)
            paths = [file.path for file in matching_files(host, pattern) if file.kind == "file" and file.path != MAIN]
            for file in host.existing(FileText(path) for path in paths if not includes_ours or path < self.config):
                earlier += statements(file.path, file.text)
            if includes_ours:
                return earlier
        return None
