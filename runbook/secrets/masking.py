"""Mask what is read from a cluster, wherever it goes: a bundle, a journal, a notebook, a terminal, a page.

Programs on the hosts have secrets that are not in the parameters. Secrets are therefore found in four ways, in this
order:

1. By known value (`redact`). This comes first: a pattern ends a value at a blank, and the rest would not be recognised.
2. By structure: environments, of which only the names are kept; argument lists; pairs of a key and a value; the login
   in a URL; private keys; and JSON inside a text.
3. By name: the value of an option, variable or field whose name contains one of `SECRET_WORDS`.
4. By name and look, as `words` decides: `MYSQL_PW=…`, but not `SSL_KEY=/etc/key`; tokens, also in the URL of a webhook.
   And by place, as `programs` decides: `sshpass -p …`.

Mask a text whole, before it is shortened or wrapped. Decide on the original: the masked text is only for display.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import Any

from runbook.secrets import programs
from runbook.secrets.redaction import MASK, redact, redact_cut, redact_data
from runbook.secrets.words import (
    BY_FORM,
    FORM_MARKS,
    NAME_MARKS,
    SECRET_WORDS,
    TOKEN,
    WORDS,
    compile_marks,
    is_secret_value,
    names_secret,
    tokens_in_urls,
)

Span = tuple[int, int]
_PLACEHOLDER = re.compile(
    r"""['"]?(?:env:[A-Z_]|file:[\w/~.]|keyring:\w|[…‹]|\*\*\*(?![^\s;)&|\\]))|"?\$\{?[A-Z_]+\}?"? """
)
"""The beginning of what a message has in the place of a secret: a reference, an omission, a mask, or a variable."""
_SHORT = 1000  # characters; a longer text nearly always has one of the `MARKS`


def mask(text: str) -> str:
    """Return a text that was read from a cluster without its secrets.

    >>> mask("docker run -e KEY=a b --name web app --password x zk://me:pw@node1/mesos")
    'docker run -e KEY=*** --name web app --password *** zk://***@node1/mesos'
    """
    if len(text) < _SHORT and not may_have_secret(text):  # as most texts
        return redact_cut(text)
    known = mask_by_syntax(text)
    masked = _mask_by_look(known)
    return known if masked == known else redact(masked)


def mask_by_syntax(text: str) -> str:
    """Return a text masked by known values, structure and names, but not by look or place (ways 1 to 3)."""
    known = redact_cut(text)
    masked = _mask_by_patterns(known)
    return known if masked == known else redact(masked)  # a mask and its neighbours may spell a known value


def has_secret_syntax(text: str) -> bool:
    """Return whether the structure of a text or a name in it marks a secret. Known values make no difference."""
    return _mask_by_patterns(text) != text


def mask_data(data: Any) -> Any:
    """Return JSON-like data that was read from a cluster without its secrets. Mappings are returned as dicts.

    >>> mask_data({"env": {"A": "b"}, "args": ["--password", "x"], "labels": [{"key": "API_TOKEN", "value": "x"}]})
    {'env': {'A': '***'}, 'args': ['--password', '***'], 'labels': [{'key': 'API_TOKEN', 'value': '***'}]}
    """
    return redact_data(_mask_data_by_look(_mask_by_structure(redact_data(data))))


def mask_message(text: str, *, is_note: bool = False) -> str:
    """Return a text that a step wrote, such as its summary, without the secrets that it quotes.

    A person's note keeps the values of variables that neither by name nor by look are secret.
    Unlike `mask`, this keeps prose about secrets, and references to them.

    >>> mask_message("the secret mysql.password differs: serve --password x")
    'the secret mysql.password differs: serve --password ***'
    """
    if len(text) < _SHORT and not may_have_secret(text):
        return redact(text)
    text = KEY_IN_PROSE.sub(MASK, redact(text))
    if not is_note:
        text = _replace_spans(text, [span for span in _find_in_json(text) if not _PLACEHOLDER.match(text, span[0])])
    return redact(_mask_by_look("".join(_mask_triggered_lines(text, _NOTE_RULES if is_note else _MESSAGE_RULES))))


def mask_file(text: str) -> str:
    """Return the content of a file as `mask` does, but with one word as the value of `-e NAME=`: a file has quotes.

    >>> mask_file("docker exec -e PGPASSWORD=x db pg_dumpall -h db")
    'docker exec -e PGPASSWORD=*** db pg_dumpall -h db'
    """
    return redact(_mask_by_look(_mask_by_patterns(redact_cut(text), _FILE_RULES)))


def mask_arguments(text: str) -> str:
    """Mask the secrets in a command line or unit file. The same as `mask`."""
    return mask(text)


# data

_SECRET_NAME = re.compile(rf"{WORDS}|\*\*\*|^(?:auth|authorization)$", re.IGNORECASE)  # a known value may be "password"
_SECRET_OPTION = re.compile(rf"(?:-[\w.-]*?(?:{WORDS})|--[\w.-]*\*\*\*)[\w.*-]*", re.IGNORECASE)
_ENVIRONMENT_NAME = re.compile(r"(?:env|environment|[\w.-]*environment_variables)", re.IGNORECASE)
_LABELS = ("key", "name")


def _mask_by_structure(data: Any) -> Any:
    """Return a copy of JSON-like data with its secrets masked by structure and by name."""
    if isinstance(data, str):
        return _mask_by_patterns(data) if may_have_secret(data) else data
    if isinstance(data, Mapping):
        return {key: _mask_field(_get_field_name(key, data), value) for key, value in data.items()}
    if isinstance(data, list | tuple):
        return _rebuild_sequence(data, _mask_argument_list(data))
    return data


def _get_field_name(key: object, data: Mapping[Any, Any]) -> str:
    """Return the name of a field; for the `value` of a pair, that of the pair."""
    if key != "value":
        return str(key)
    return next((data[field] for field in _LABELS if isinstance(data.get(field), str)), "") or "value"


def _mask_field(name: str, value: Any) -> Any:
    """Return a field's value masked by its `name`: as an environment, wholly if it is a secret's, else by structure."""
    if _ENVIRONMENT_NAME.fullmatch(name):
        return _mask_environment(value)
    return _mask_all_values(value) if _SECRET_NAME.search(name) else _mask_by_structure(value)


def _mask_argument_list(items: Sequence[Any]) -> Iterator[Any]:
    """Yield the items of a list, masked. An item is judged by the option before it, or at its beginning."""
    for previous, item in zip(("", *items), items, strict=False):
        option = previous if isinstance(previous, str) else ""
        if not isinstance(item, str | int | float):
            yield _mask_by_structure(item)
        elif option in ("-e", "--env") and _ASSIGNMENT.match(str(item)):
            yield _mask_environment(item)
        elif option.startswith("--") and _ENVIRONMENT_NAME.fullmatch(option):
            yield _mask_environment(str(item))
        elif _SECRET_OPTION.fullmatch(option) and not str(item).startswith("--"):
            yield MASK
        elif isinstance(item, str) and (name_prefix := _WHOLE_ARGUMENT.match(item)):
            yield name_prefix[0] + MASK
        else:
            yield _mask_by_structure(item)


_ASSIGNMENT = re.compile(r"[\w.*-]+=")
_WHOLE_ARGUMENT = re.compile(rf"(?:--env|-e)=[\w.*-]+=|(?=[\w.-]*?(?:{WORDS}))[\w.-]++=", re.IGNORECASE)


def _mask_environment(data: Any) -> Any:
    """Keep only the names of an environment: Marathon's mapping, Mesos' `variables`, or Docker's `NAME=value` texts."""
    if isinstance(data, str):
        return named[0] + MASK if (named := _ASSIGNMENT.match(data)) else MASK
    if isinstance(data, list | tuple):
        return _rebuild_sequence(
            data, (_mask_environment(item) if isinstance(item, str) else _mask_all_values([item])[0] for item in data)
        )
    return _mask_all_values(data)


def _mask_all_values(data: Any, shown: Sequence[str] = ()) -> Any:
    """Return data of the same shape with every value masked, except `shown` keys and the names of list items."""
    if isinstance(data, Mapping):
        return {key: value if key in shown else _mask_all_values(value) for key, value in data.items()}
    if isinstance(data, list | tuple):
        return _rebuild_sequence(data, (_mask_all_values(item, _list_naming_fields(item)) for item in data))
    return None if data is None else MASK


def _list_naming_fields(item: Any) -> Sequence[str]:
    """Return the fields that name an item of a list. A `key` without a `value` may be the secret itself."""
    return (*_LABELS, "type") if isinstance(item, Mapping) and "value" in item else ("name", "type")


def _rebuild_sequence(original: Sequence[Any], items: Iterator[Any]) -> Sequence[Any]:
    return tuple(items) if isinstance(original, tuple) else list(items)


# texts

_QUOTED = r""" "(?>[^"\\\n]|\\.)*+" | '(?>[^'\\\n]|\\.)*+' """
_SHELL_WORD = r"""
    (?: "(?:[^"\\]|\\.)*"(?=\s|[,;\]})]|\Z) | '[^']*'(?=\s|[,;\]})]|\Z)  # any other quote is part of the value
      | (?:\\.|"[^"\n]*"|'[^'\n]*'|[^\s'"]|['"](?=[^\s'"]))+ )"""
_ENV_OPTION = r"-(?<![\w.-]-)(?:(?:e|-env)(?:=|(?>[ \t]|\\\n)++)|e(?=(?-i:[A-Z][A-Z0-9_]*=)))"
# The options of `docker run` (source: docker-run(1) of 1.11 and of 24). Others may be part of a value.
_DOCKER_OPTION = r"""(?-i: -e[A-Z][A-Z0-9_]*= | (?: -[acehlmpuvw] | -[ditP]+ | --(?:
      add-host|attach|detach|entrypoint|env|env-file|expose|gpus|group-add|hostname|init|interactive|ip6?|ipc|link
    | mac-address|mount|name|net|network|pid|pids-limit|privileged|pull|read-only|restart|rm|runtime|security-opt
    | shm-size|sysctl|tmpfs|tty|ulimit|user|userns|uts|workdir
    | (?:blkio|cap|cgroup|cpu|cpus|cpuset|device|dns|health|label|log|memory|oom|publish|stop|volumes?)(?:-[a-z-]+)?
    )) (?![^\s=]) )"""
_PROSE = f"passw|passphrase|secret|credential|{TOKEN}|private[_-]?key"
# Messages such as sudo's "a password is required" and MySQL's "(using password: YES)" must stay readable.
_NO_VALUE = (
    r"(?:is|was|are|has|must|for|of|from|in|to|and|or|not|that|required|expired|authentication|server|option|files?"
    r"|attempts?|\|\|?|&&)(?![^\s.,:;])"
)


@cache
def _compile_rule(pattern: str) -> re.Pattern[str]:
    """Return a rule's pattern, compiled on first use. Compiling all at once would slow each command's start."""
    return re.compile(pattern, re.IGNORECASE | re.VERBOSE)


# Each rule has words of which a text must contain one, which is much faster to test, and a pattern. Of a match, the
# group `value` is masked.
_NAMES = tuple({word.replace("_", joint) for word in SECRET_WORDS for joint in ("_", "-", ".", "")})
_Rules = tuple[tuple[tuple[str, ...], str], ...]
_QUOTED_VARIABLE: _Rules = (
    # -e "NAME=a b", and the same in a printed list: '-e', 'NAME=a b'
    (
        ("-e",),
        rf"""(?:{_ENV_OPTION} | -(?<=['"]-)(?:e|-env)['"],\s*) (?P<around>['"]) [\w.*-]++=
            (?P<value>(?:\\.|(?!(?P=around)).)+)""",
    ),
)
_PRINTED_VARIABLE: _Rules = (
    # -e NAME=a b: `ps` prints no quotes, so the value reaches to the next option of Docker. Without one, it is
    # the rest of the line if that has other options, and otherwise one word.
    (
        ("-e",),
        rf"""{_ENV_OPTION} [\w.*-]++= (?!\*\*\*(?![^\s;)&|]))
            (?P<value> (?=['"]){_SHELL_WORD}
              | (?![ \t]+-) (?: [^\n]{{1,4096}}?(?=[ \t]+{_DOCKER_OPTION}) | [^\n]{{1,4096}}?[ \t]--?[a-z][^\n]* )
              | {_SHELL_WORD})""",
    ),
)
_STRUCTURES: _Rules = (
    # Mesos' --executor_environment_variables, if its JSON is escaped or cut, and so was not masked as data
    (
        ("environment_variables",),
        r"""environment_variables\\?['"]?[=:\s]++\\?['"]?
            (?!\{\s*(?:"[^"\n]*":\s*"\*\*\*",?\s*)*\}) (?P<value>\{[^\n]*?(?:"\}|(?=\n)|\Z))""",
    ),
    # a printed list of arguments: ['--password', 'x']
    (_NAMES, rf"""['"]-(?=[\w.-]*?(?:{WORDS}))[\w.-]++['"],\s* (?!['"]--) (?P<value>{_QUOTED})"""),
    # a printed pair, as Python, protobuf or cut JSON has it: key: "API_TOKEN" value: "x"
    (
        ("value", "variables"),
        rf"""(?: variables\s*\{{\s*name:\s*"[^"\n]*" | (?:key|name)['"]?\s*:\s*['"]
            (?:env|(?=[\w.-]*?(?:{WORDS}))[\w.-]++)['"] ) [,\s]*+ ['"]?value['"]?\s*:\s*
            (?!['"][\w.*-]+=\*\*\*['"]) (?P<value>{_QUOTED} | ['"].*)""",
    ),
    (("@",), r"""//(?P<value>[^/\s'"]+)@"""),
    (("authorization",), r"""authorization['"]?:[ \t]*['"]?(?:basic|bearer)[ \t]+(?P<value>[^\s'"]+)"""),
    # the users of a JAAS file (source: ZooKeeper's guide "Client-Server mutual authentication")
    (("user_",), rf"""\buser_[\w.-]++[ \t]*=[ \t]*(?P<value>{_QUOTED})"""),
)
# The few rules of `programs` that are certain enough to refuse a parameter file. So these must never find more.
_CERTAIN_OPTIONS: _Rules = (
    (("mysql",), rf"""\bmysql(?:admin|dump)?(?=[ \t])[^\n|;]{{0,512}}?[ \t](?-i:-p)(?P<value>{_SHELL_WORD})"""),
    (("curl",), rf"""\bcurl(?=[ \t])[^\n|;]{{0,512}}?[ \t](?-i:-u|--user)[ \t]+(?P<value>{_SHELL_WORD})"""),
    (("login",), rf"""\bdocker[ \t]login\b[^\n|;]{{0,512}}?[ \t]-p[ \t]+(?P<value>{_SHELL_WORD})"""),
)
_QUOTED_PAIR: _Rules = (
    # "NAME=a b"
    (
        _NAMES,
        rf"""(?P<around>['"]) (?=[\w.-]*?(?:{WORDS}))[\w.-]++= (?!['"])
            (?P<value>(?:(?!(?P=around)).)+) (?=(?P=around))""",
    ),
)
_SYNTAX_RULES = (*_QUOTED_VARIABLE, *_PRINTED_VARIABLE, *_STRUCTURES, *_CERTAIN_OPTIONS, *_QUOTED_PAIR)
_SETTING = rf"[\w.-]*?(?:{WORDS}|passw(?:or)?d|passphrase) [ \t]+=[ \t]*+"
_NOTE_RULES: _Rules = (
    *_STRUCTURES,
    *_CERTAIN_OPTIONS,
    *_QUOTED_PAIR,
    # --name x, NAME=x
    (
        _NAMES,
        rf"""(?<![\w.*-]) (?=[\w.-]*?(?:{WORDS})) (?: --[\w.-]++[ \t]++(?=[^\s-])(?!{_NO_VALUE}) | [\w.-]++=(?!\*\*\*) )
            (?P<value>{_SHELL_WORD})""",
    ),
    # "name": "x", unless that is a reference
    (_NAMES, rf"""['"] (?!(?<=\{{.)secret['"]) (?=[\w.-]*?(?:{WORDS}))[\w.-]++['"]:[ \t]* (?P<value>{_QUOTED})"""),
    # a line `name: x` of a diff, with one value
    (_NAMES, rf"""(?m:^ [-+ \t]*+ (?=[\w.-]*?(?:{WORDS}))[\w.-]++:[ \t]+ (?P<value>{_QUOTED}|\S+) \r?$)"""),
    # a line `name = x` of a configuration file; within a line, as in a table, the value is one word
    (_NAMES, rf"""(?m:^) [ \t]*+ {_SETTING} (?P<value>[^\r\n]+)"""),
    (_NAMES, rf"""(?<!\S) {_SETTING} (?P<value>{_SHELL_WORD})"""),
    # `+env NAME: a b`, `-name = a b`: a line with a sign is no prose. A reference and `(another secret)` are kept.
    (
        _NAMES,
        rf"""(?m:^) [-+][-\ \t]*+ (?:\w++[ ])? [\w.-]*?(?:{WORDS}|passw(?:or)?d|passphrase|secret[_-]?key)
            (?::[ \t]|[ \t]+=)[ \t]*+ (?! \{{ | (?:\([a-z ]+\)|['"]?\*\*\*['",]*)(?m:$) ) (?P<value>[^\r\n]+)""",
    ),
)
_MESSAGE_RULES: _Rules = (*_QUOTED_VARIABLE, *_PRINTED_VARIABLE, *_NOTE_RULES)
_NAMED_VALUE: _Rules = (
    # --name x, NAME=x, name: x, name x
    (
        (*_NAMES, MASK),
        rf"""(?<![\w.*-]) (?:
              (?=-[\w.-]*?(?:{WORDS})|--[\w.-]*\*\*\*)[\w.*-]++(?>\s|\\\n)++(?=[^\s-])  # also in the next line
            | (?=[\w.-]*?(?:{WORDS}|\*\*\*))[\w.*-]++(?:=(?!\*\*\*['"])|[ \t]+=[ \t]*)
            | (?<!\$) (?=[\w.-]*?(?:{WORDS}))[\w.-]++["']?:[ \t]*+(?!(?:YES|NO)\)|\{{\s*["}}]|\[\s*(?:\]|"\*\*\*"))
            | (?=[\w.-]*?(?:{_PROSE}))[\w.-]++[ \t]++(?=[^\s-])(?!\\\n|{_NO_VALUE})
            ) (?P<value>\[[^\]\n]{{0,4096}}+\](?![^\s,;}}]) | {_SHELL_WORD})""",
    ),
)
_RULES = (*_SYNTAX_RULES, *_NAMED_VALUE)
_SCRIPT_RULES: _Rules = (
    *_QUOTED_VARIABLE,
    # -e NAME=a, -ite NAME=a: a script has its quotes, so the value is one word
    (
        ("-e", "-ite", "-tie", "-ie", "-te", "-de"),
        rf"(?:{_ENV_OPTION} | (?<!\S)-(?:it|ti|[dit])e[ ]) [\w.*-]++= (?P<value>{_SHELL_WORD})",
    ),
    *_STRUCTURES,
    *_QUOTED_PAIR,
    *_NAMED_VALUE,
)
_FILE_RULES: _Rules = (*_CERTAIN_OPTIONS, *_SCRIPT_RULES)
_TRIGGERS = sorted({word for words, _ in (*_RULES, *_MESSAGE_RULES, *_SCRIPT_RULES) for word in words})
_TRIGGER = compile_marks(_TRIGGERS)
PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.DOTALL)
KEY_IN_PROSE = re.compile(
    r"""-----BEGIN\ [A-Z ]*PRIVATE\ KEY----- (?: (?s:.*?)-----END\ [A-Z ]*PRIVATE\ KEY-----
      | (?P<cut> .* (?: \n [-+ ]? (?: [A-Za-z0-9+/=.…]* | (?:Proc-Type|DEK-Info):.* ) \r? (?=\n|\Z) )* ) )""",
    re.VERBOSE,
)
"""A private key. One that is `cut` ends before the first line that is no part of a key, so that what follows stays."""
_JSON_START = re.compile(r'\{\s*"|\[\s*["{]')
_NAME_BEFORE = re.compile(
    r"""(?<![\w.*-]) (?: ([\w.*-]++)['"]?[ \t]*[:=]\s* | (-[\w.*-]++)[ \t]+ ) ['"]?\Z""", re.VERBOSE
)
_SUBSTITUTION = re.compile(r""""?(?:\$\{[A-Z_]+:-)?\$\((?!echo|printf)[a-z/][\w/.-]*[ )]""")
"""The beginning of a value that a command prints. A reviewer must see that command."""
_TAKES_PATTERN = re.compile(r"\b(?:[ef]?grep|sed) [^\n|;&]*\Z")
_DECODER = json.JSONDecoder()


def _mask_by_patterns(text: str, rules: _Rules = _RULES) -> str:
    return "".join(_mask_triggered_lines("".join(_rewrite_embedded_json(PRIVATE_KEY.sub(MASK, text))), rules))


def _rewrite_embedded_json(text: str) -> Iterator[str]:
    """Yield the parts of a text. JSON in it is masked as data, and written anew only if it has a secret."""
    done = 0
    for start, end, masked in _mask_embedded_json(text):
        indent = 1 if "\n" in text[start:end] else None
        yield text[done:start] + json.dumps(masked, ensure_ascii=False, indent=indent)
        done = end
    yield text[done:]


def _mask_embedded_json(text: str) -> Iterator[tuple[int, int, Any]]:
    """Yield the start, the end and the masked data of each JSON value in a text that has a secret.

    After `NAME=`, `NAME:` or an option, it is masked as the value of a field with that name.
    """
    position = 0
    while start := _JSON_START.search(text, position):
        data, length = _decode_json_at(text, start.start())
        position = start.start() + max(length, 1)
        if length and (masked := _mask_field(_find_name_before(text, start.start()), data)) != data:
            yield start.start(), position, masked


def _find_name_before(text: str, position: int) -> str:
    named = _NAME_BEFORE.search(text, max(0, position - 128), position)
    return named[1] or named[2] if named else ""


def _decode_json_at(text: str, start: int) -> tuple[Any, int]:
    """Return the JSON value that begins at `start`, and its length: 0 if there is none."""
    size = 1024  # an error costs time in proportion to the text that was passed, and a log has many false starts
    while True:
        part = text[start : start + size]
        try:
            return _DECODER.raw_decode(part)
        except json.JSONDecodeError as error:
            cut = error.pos > size - 16 or (error.msg.startswith("Unterminated") and "\n" not in part[error.pos :])
            if len(part) < size or not cut:
                return None, 0
        except RecursionError, ValueError:  # nested too deeply, or a number that is too long
            return None, 0
        size *= 8


def _mask_triggered_lines(text: str, rules: _Rules) -> Iterator[str]:
    """Yield the masked parts of a text. Only lines with a word of a rule are examined, with the two that follow."""
    block: list[str] = []
    left = 0
    for line in text.splitlines(keepends=True):
        left = 3 if _TRIGGER.search(line.lower()) else left - 1
        if left > 0:
            block.append(line)
            continue
        if block:
            yield _apply_rules("".join(block), rules)
            block = []
        yield line
    if block:
        yield _apply_rules("".join(block), rules)


def _apply_rules(text: str, rules: _Rules) -> str:
    """Return a text with the values masked that `rules` match. Only rules whose words it has are tried."""
    lower = text.lower()
    if not _TRIGGER.search(lower):  # as in most texts
        return text
    present = {word for word in _TRIGGERS if word in lower}
    replace = _mask_in_message if rules in (_MESSAGE_RULES, _NOTE_RULES) else _mask_matched_value
    for words, pattern in rules:
        if not present.isdisjoint(words):
            text = _compile_rule(pattern).sub(replace, text)
    return text


def _mask_in_message(match: re.Match[str]) -> str:
    """Mask a matched value, unless it is a placeholder, a pattern of grep, or a setting that is only named like one."""
    text, start = match.string, match.start("value")
    named = _NAME_BEFORE.search(text, max(match.start(), start - 128), start)
    name = named[1] or named[2] if named else ""
    if name.endswith("-stdin") or _PLACEHOLDER.match(text, start):
        return match[0]
    if names_secret(name):
        is_secret = is_secret_value(name, match["value"].strip("'\""))
    else:
        is_secret = not (match[0].startswith("-e") and _TAKES_PATTERN.search(text, max(0, start - 512), start))
    return _mask_matched_value(match) if is_secret else match[0]


def _mask_matched_value(match: re.Match[str]) -> str:
    if _SUBSTITUTION.match(match.string, match.start("value")):
        return match[0]
    begin, end = _span_within_quotes(match, "value")
    return f"{match.string[match.start() : begin]}{MASK}{match.string[end : match.end()]}"


# by name and look

_NAME_MARK = re.compile("|".join(NAME_MARKS))
_FORM_MARK = compile_marks(FORM_MARKS)
_PAIR = rf"""(?<![\w.-]) (?=[\w.-]*?(?:{_NAME_MARK.pattern})) (?P<name>(?P<option>--)?[\w.-]++)
    (?: = | ['"]:[ \t]*(?=['"]) | (?(option)[ \t]++(?=[^\s-])(?!{_NO_VALUE})|(?!)) ) (?P<value>{_QUOTED}|[^\s'"]+)"""
_VARIABLE = re.compile(r"\$\w+|\$\{\w+\}|\$\(.*")
_MYSQL_PROMPTS = re.compile(r"\bmysql(?:admin|dump)? [^\n|;]* -p \Z")
# What `programs` reports to the export, where a person decides, but an output needs: prose, and the ports, directory
# or priority after a user, as in `docker run -u web -p 80:80` and `journalctl -u docker -p err`.
_NO_PASSWORD = re.compile(
    r"""(?i:identified\ by)\ … | identified\ by\ [a-z]+\W?
      | (?:-u|--user)[ =]\S+\ (?:-p\ (?:[\d.]+(?::\d+)+|emerg|alert|crit|err|warning|notice|info|debug) | -w\ /\S*)""",
    re.VERBOSE,
)


def _has_secret_look(name: str, value: str) -> bool:
    """Return whether a value that is not yet masked is a secret by its name and its look.

    Alone, `key` names a label or a file; an option may be followed by another, or by a placeholder in capitals.
    """
    if name.startswith("--") and re.fullmatch(r"[A-Z]+\W*|--.*", value):
        return False
    return name.lower().lstrip("-") != "key" and MASK not in value and is_secret_value(name, value)


def _mask_by_look(text: str) -> str:
    """Return a text with secrets masked by name and look, token format, place in a URL, or program (way 4)."""
    if _NAME_MARK.search(text.lower()):
        text = "".join(map(_mask_secret_pairs, text.splitlines(keepends=True)))
    if _FORM_MARK.search(text):
        text = BY_FORM.sub(MASK, text)
    text = _replace_spans(text, tokens_in_urls(text))
    return _replace_spans(text, [span for span in find_by_programs(text) if not _is_no_password(text, *span)])


def _replace_spans(text: str, spans: Sequence[Span]) -> str:
    """Return a text with each span replaced by `MASK`. Overlapping spans share one mask."""
    if not spans:
        return text
    kept, position = [], 0
    for start, end in sorted(spans):
        if start >= position:
            kept.append(text[position:start])
        position = max(position, end)
    return MASK.join([*kept, text[position:]])


def _is_no_password(text: str, start: int, end: int) -> bool:
    """Return whether what a program takes as its password is a variable or an omission, or MySQL's database."""
    if text.startswith(("…", "***\\n"), start) or _MYSQL_PROMPTS.search(text, max(0, start - 512), start):
        return True
    return text[start - 1 : start] != "'" and _VARIABLE.fullmatch(text, start, end) is not None


def _mask_secret_pairs(line: str) -> str:
    if not _NAME_MARK.search(line.lower()):
        return line
    return _compile_rule(_PAIR).sub(_mask_pair_if_secret, line)


def _mask_pair_if_secret(pair: re.Match[str]) -> str:
    if _has_secret_look(pair["name"], pair["value"].strip("'\"")):
        return _mask_matched_value(pair)
    return pair[0]


def _mask_data_by_look(data: Any, name: str = "") -> Any:
    """Return a copy of JSON-like data with the strings masked that look like secrets. `name` is that of its field."""
    if isinstance(data, str):
        if _has_secret_look(name, data):
            return MASK
        return _mask_by_look(data) if may_have_secret(data) else data
    if isinstance(data, Mapping):
        return {key: _mask_data_by_look(value, _get_field_name(key, data)) for key, value in data.items()}
    if isinstance(data, list | tuple):
        options = (item if isinstance(item, str) and re.fullmatch(r"--[\w.-]+", item) else "" for item in ("", *data))
        return _rebuild_sequence(data, map(_mask_data_by_look, data, options, strict=False))
    return data


# where the secrets stand, for `scripts`

MARKS = {*_TRIGGERS, *NAME_MARKS, *programs.MARKS, *map(str.lower, FORM_MARKS), "env", "http", "\\u", "\\/"}
"""A text in which any rule finds a secret has one of these in lower case. JSON may have escaped its letters."""
_MARK = compile_marks(MARKS)
_JSON_TOKEN = re.compile(r""""(?:[^"\\]|\\.)*"|[^\s,:\[\]{}"]+""")


def may_have_secret(text: str) -> bool:
    """Return whether a rule may find something in a text. This is much faster than to apply them."""
    return _MARK.search(text.lower()) is not None


def find_secrets(text: str) -> list[Span]:
    """Return where a part of a script has secrets, by all rules. The places may overlap."""
    keys = [key.span() for key in PRIVATE_KEY.finditer(text)]
    return [*keys, *_find_in_json(text), *find_by_names(text), *find_by_programs(text)]


def find_in_structures(text: str) -> list[Span]:
    """Return where a text has secrets in JSON, printed lists and pairs. Their quotes belong to the syntax."""
    if '"' not in text and "'" not in text:
        return []
    return [*_find_in_json(text), *find_by_names(text, (*_QUOTED_VARIABLE, *_STRUCTURES))]


def find_by_names(text: str, rules: _Rules = _SCRIPT_RULES) -> Iterator[Span]:
    """Yield where a part of a script has secrets by their names, or by their look."""
    lower = text.lower()
    present = {word for word in _TRIGGERS if word in lower}
    for words, pattern in rules:
        if not present.isdisjoint(words):
            yield from (_span_within_quotes(match, "value") for match in _compile_rule(pattern).finditer(text))
    if _NAME_MARK.search(lower):
        for pair in _compile_rule(_PAIR).finditer(text):
            if _has_secret_look(pair["name"], pair["value"].strip("'\"")):
                yield _span_within_quotes(pair, "value")
    if _FORM_MARK.search(text):
        yield from (token.span() for token in BY_FORM.finditer(text))
    yield from tokens_in_urls(text)


def find_by_programs(text: str) -> Iterator[Span]:
    """Yield where a text has the passwords that `programs` finds."""
    for match in programs.find_passwords(text):
        if not _NO_PASSWORD.fullmatch(match[0]):
            yield _span_within_quotes(match, 1)


def _find_in_json(text: str) -> Iterator[Span]:
    """Yield where the JSON in a text has values that `mask_data` changes."""
    for start, end, masked in _mask_embedded_json(text):
        tokens = list(_JSON_TOKEN.finditer(text, start, end))
        shown = _JSON_TOKEN.findall(json.dumps(masked))
        if len(tokens) != len(shown):  # a key occurs twice
            yield start, end
            continue
        for token, other in zip(tokens, shown, strict=True):
            if json.loads(token[0]) != json.loads(other):
                yield _span_within_quotes(token, 0)


def _span_within_quotes(match: re.Match[str], group: str | int) -> Span:
    value, (start, end) = match[group], match.span(group)
    if len(value) > 1 and value[0] in "'\"" and value[-1] == value[0]:
        return start + 1, end - 1
    return start, end
