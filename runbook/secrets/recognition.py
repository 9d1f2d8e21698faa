"""Decide whether a named value has a secret: a flag, a variable, or a key of a daemon's configuration.

is_plain_secret        a parameter file with the value is refused
holds_secret           the value is masked, with a warning
may_hold_secret        `adopt` does not write the value
may_have_been_secret   a diff hides the value that a plain one replaces
shows_secret           a step does not write the text for all users to read
"""

import json
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache

from runbook.secrets import literals
from runbook.secrets.masking import PRIVATE_KEY, has_secret_syntax, mask_message, may_have_secret
from runbook.secrets.redaction import SHORTEST, redact, register
from runbook.secrets.words import has_code, is_certain_secret, is_path, is_secret_value, is_suspect

_OPAQUE = re.compile(
    r"""\{\s*\\?" | https?://[^\s/?]+/*[/?][^\s/,] | (?:key|licen[cs]e|auth|dsn)['"]?[=:]""", re.I | re.X
)
_OPTION = re.compile(r"""(?<!\S)(-[\w.-]+)=([^\s'"]+)""")
_DOTTED_NAME = re.compile(r"\.(?=key|digest)", re.IGNORECASE)
_DEEPEST = 100
_ORDINARY = re.compile(r"[0-9.]+|(?>[a-z]++[-_./])*+[a-z0-9]*")
"""A number, an address, or a name such as `shop-k8s`."""
_DOUBTFUL_NAME = re.compile(r"key|auth|licen[cs]e|phrase|(?<![a-z])(?:pin|otp|seed|code|pepper)(?![a-z])", re.I)
_NUMBER = re.compile(r"[0-9]+")
_MOST_DIGITS = 7
_COMMON_SETTING = re.compile(
    "|true|false|yes|no|on|off|none|trace|debug|info|warn|warning|error"
    "|dev|development|test|staging|prod|production|live",
    re.IGNORECASE,
)


def is_plain_secret(name: str, value: object) -> bool:
    """Return whether a value, or one nested in it, is certainly a secret by name or syntax; `holds_secret` guesses too.

    A match can invalidate a parameter file, so never widen this test: files of one release must load in later ones.

    >>> is_plain_secret("JAVA_OPTS", "-Ddb.password=tiger"), is_plain_secret("JAVA_OPTS", "-Dmetrics.key=marathon")
    (True, False)
    """
    if isinstance(value, Mapping):
        return any(is_plain_secret(*field) for field in value.items())
    if isinstance(value, list):
        return any(is_plain_secret(name, item) for item in value)
    if value is None:
        return False
    text = str(value)
    if is_certain_secret(name, text) or name.endswith("superDigest"):
        return True
    return has_secret_syntax(_DOTTED_NAME.sub("..", text))  # `api.key` is only a guess, unlike `api_key`


def holds_secret(name: str, value: object) -> bool:
    """Return whether a text or JSON-like value is a secret by its name, or contains one.

    >>> holds_secret("JAVA_OPTS", "-Xmx1g -Ddb.pw=tiger"), holds_secret("ssl_key_file", "/etc/mesos/key")
    (True, False)
    """
    if isinstance(value, Mapping):
        return any(holds_secret(*field) for field in _list_named_values(value))
    if isinstance(value, list):
        return any(holds_secret(name, item) for item in value)
    if value is None:
        return False
    text = str(value)
    if is_secret_value(name, text):
        return True
    if data := _parse_json_container(text):
        return holds_secret(name, data)
    if any(is_secret_value(*option) for option in _OPTION.findall(text)):
        return True
    return bool(literals.spans(_OPTION.sub(_drop_path_option, text), ()))


def may_hold_secret(name: str, value: object) -> bool:
    """Return whether a value that no person has reviewed `holds_secret`, or could hide one.

    This includes texts in which a secret can have any name or form, such as JSON and the path of a URL.
    """
    if isinstance(value, Mapping):
        return any(may_hold_secret(*field) for field in _list_named_values(value))
    if isinstance(value, list):
        return any(may_hold_secret(name, item) for item in value)
    return holds_secret(name, value) or _OPAQUE.search(str(value)) is not None


def may_have_been_secret(name: str, former: str, plain: str) -> bool:
    """Return whether the value of a variable that the value `plain` replaces may be a secret.

    Nothing but the texts can tell, since a secret can have any name. So `former` must resemble `plain`: it differs only
    in a few digits, or it is a common setting such as `true` or `debug`.

    >>> may_have_been_secret("OPTS", "-Xmx1024m", "-Xmx512m"), may_have_been_secret("DB", "hunter2", "none")
    (False, True)
    >>> may_have_been_secret("LIMIT", "250000", "90000"), may_have_been_secret("ADMIN", "482917", "1")
    (False, True)
    """
    if is_suspect(name) or _DOUBTFUL_NAME.search(name) or holds_secret(name, former) or holds_secret(name, plain):
        return True
    digits = "".join(number for number in _NUMBER.findall(former) if number not in _NUMBER.findall(plain))
    if len(digits) > min(_MOST_DIGITS, sum(map(str.isdigit, plain)) + 2):  # a PIN is longer than what replaces it
        return True
    if _NUMBER.sub("0", former) == _NUMBER.sub("0", plain):
        return False
    is_number = re.fullmatch(r"[0-9.]+", former) and re.fullmatch(r"[0-9.]+", plain)
    return not (is_number or _COMMON_SETTING.fullmatch(former))


def telling_parts(name: str, value: object) -> Iterator[str]:
    """Yield the texts by which the secrets in a value can be masked in any output.

    A secret that is an ordinary word comes with the word before it. Alone, it would be masked in other senses.

    >>> list(telling_parts("JAVA_OPTS", "-Xmx1g -Dmetrics.key=marathon -Ddb.pw=q8Zr3LmXw7"))
    ['-Dmetrics.key=marathon', 'q8Zr3LmXw7']
    """
    if isinstance(value, Mapping):
        for field in _list_named_values(value):
            yield from telling_parts(*field)
    elif isinstance(value, list):
        for item in value:
            yield from telling_parts(name, item)
    elif holds_secret(name, value):
        text = str(value)
        if data := _parse_json_container(text):
            yield text
            yield from telling_parts(name, data)
            return
        is_whole = is_secret_value(name, text)
        spans = () if is_whole else literals.spans(text, ())
        for start, end in spans or [(0, len(text))]:
            if has_code(text[start:end]) or (is_whole and not _ORDINARY.fullmatch(text)):
                yield text[start:end]
            elif before := text[:start].rstrip():
                yield text[before.rfind(" ") + 1 : end]


def register_guessed(name: str, value: object) -> None:
    """Mask the secrets in a value in every output of this process. A bare word is left to the rules for its name."""
    for part in _list_telling_parts(name, value) if isinstance(value, str) else telling_parts(name, value):
        if len(part) >= SHORTEST and part.isprintable():
            register(part)


@lru_cache(maxsize=4096)  # most flags and variables are the same on all hosts, and in each reading
def _list_telling_parts(name: str, text: str) -> tuple[str, ...]:
    return tuple(telling_parts(name, text))


def _list_named_values(data: Mapping[str, object]) -> list[tuple[str, object]]:
    """Return the names and values of a mapping. `{"key": NAME, "value": …}` is one of them."""
    for label in ("key", "name"):
        if label in data and "value" in data:
            others = [(name, value) for name, value in data.items() if name not in (label, "value")]
            return [(str(data[label]), data["value"]), *others]
    return list(data.items())


def _parse_json_container(text: str) -> object:
    """Return the mapping or list that a text is; None for another text, and for one that may be nested too deeply."""
    if not text.startswith(("{", "[")) or text.count("{") + text.count("[") > _DEEPEST:
        return None
    try:
        return json.loads(text)
    except ValueError:
        return None


def _drop_path_option(option: re.Match[str]) -> str:
    return "" if is_path(option[2]) else option[0]


def shows_secret(text: str) -> bool:
    """Return whether the text of a file has a known value, or a secret outside of its comments.

    Both the mask and the export must take it for one. Alone, each suspects lines such as `passwd: files sss`.

    >>> shows_secret("[client]\\npassword = tiger\\n"), shows_secret("passwd: files sss\\n# password = x\\n")
    (True, False)
    """
    if redact(text) != text or PRIVATE_KEY.search(text):
        return True
    lines = (line for line in text.splitlines() if may_have_secret(line) and not line.lstrip().startswith(("#", ";")))
    return any(mask_message(line, is_note=True) != line and literals.spans(line, ()) for line in lines)
