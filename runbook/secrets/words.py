"""Distinguish secrets from ordinary words, by a name and by the look of a value.

A caller chooses by what a false alarm costs:

names_secret        nothing: a value is hidden from a log
is_secret_pair      some work: the operator provides the value by hand. `is_secret_value` also lets paths pass
is_certain_secret   an app that has been deployed from a parameter file is refused
"""

import functools
import re
from collections.abc import Iterable
from itertools import groupby

SECRET_WORDS = (
    "pass",
    "pwd",
    "secret",
    "credential",
    "token",
    "api_key",
    "private_key",
    "access_key",
    "encryption_key",
    "signing_key",
    "super_digest",
)
"""Parts of the names of options and variables whose values are secrets. Case is ignored, and `_` is optional."""

TOKEN = r"(?!(?<=launch_)(?:tokens|token_refresh_interval)\b)token"  # two numbers among Marathon's flags
WORDS = "|".join(SECRET_WORDS).replace("_", "[_.-]?").replace("token", TOKEN)
"""A pattern for the parts of a name that suggest a secret."""
ENDINGS = r"key|key_b64|key_base64|pw|salt|auth|authorization|erlang_cookie"
"""A pattern for the last words of a name that suggest one."""
NAMES_FILE = re.compile(r"(?:file|path|dir)[\s=]*$", re.IGNORECASE)
NAME_MARKS = ("key", "pw", "salt", "auth", "cookie")
"""A suspect name without one of the `WORDS` contains one of these, which is much faster to test."""
BY_FORM = re.compile(
    r"""\b( gh[pousr]_\w{30,} | github_pat_\w{30,} | glpat-[\w-]{20,} | xox[abprs]-[\w-]{20,} | [sr]k_live_\w{16,}
          | AIza[\w-]{35} | (?<!-)eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]{8,} )""",
    re.VERBOSE,
)
"""The tokens of well-known services."""
FORM_MARKS = ("ghp_", "gho_", "ghu_", "ghs_", "ghr_", "github_pat_", "glpat-", "xox", "k_live_", "AIza", "eyJ")
"""Each of those contains one of these."""

_SUSPECT = re.compile(
    rf"{WORDS}|(?:^|[_.-])(?:{ENDINGS}|auth\.basic.*)$|(?-i:[a-z]Key)$|(?:account|master|app|auth|licen[cs]e)key$",
    re.IGNORECASE,
)
# The next two patterns read a name in lower case, with `_` between its words.
_OTHER_MEANING = re.compile(
    r"""(?:by|com|over|under|sur|tres|multi|cgi_|sgi_)pass(?!w|phr) | pass(?:enger|ive|port|age|ing|e[ds]|ion|_?thr)
      | tokeni[sz] | secretar | (?:max|min|num|server)_tokens | ^oldpwd$
      | (?:routing|binding|partition|shard|sharding|sort|range|cache|foreign|row|group|message|queue|lock|object
          |project|tag|label|index|lookup|metric|time|id)_key$""",
    re.VERBOSE,
)
_SETTING = re.compile(
    r"""_(?:ttl|lifetime|timeout|expiry|expires?|expires_in|expiration|validity|duration|interval|age|ms|seconds|secs?
        |minutes|hours|days|length|len|size|count|limit|rate|rounds|attempts|retries|type|mode|method|algorithm|format
        |encoding|encoder|scheme|policy|strategy|provider|driver|engine|header|field|param|attribute|name|prefix|issuer
        |audience|scopes?|region|version|enabled|required|url|uri|endpoint|host|port|file|path|dir
        |resolver|generator)$
      | (?:secrets|tokens?|credentials)_(?:backend|store|bucket|table)$""",
    re.VERBOSE,
)
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "0", "1")
_STATES = ("none", "null", "enabled", "disabled")
_PLAINLY_SECRET = re.compile(r"(?:password|passwd|passphrase|_pwd|secret|secret_key|api_key|token)$")
_CERTAIN = re.compile(r"(?:pass(?:word|wd|phrase)?|pwd|secret|token|credentials?|(?:api|access|private)_?key)$", re.I)
_PATH = re.compile(r"(?:file://)?/[\w./@ -]+")
_BASE64 = re.compile(r"(?=.*[A-Z])[A-Za-z0-9/]{40,}")
_URL_PATH = re.compile(r"""https?://[^\s/'"]+(/[^\s'",]+)""")
_HOOK = re.compile(r"hook|notif|callback", re.IGNORECASE)
_CODE = re.compile(r"(?<![A-Za-z0-9])[A-Za-z0-9]{16,}")
_URL_PART = re.compile(r"(?<=[/=:])[\w-]{16,}+(?![.\w])")
_LOGIN_METHODS = re.compile(r"basic|digest|plain|login|simple|ldap|kerberos|oauth2?|oidc|jwt|token|htpasswd|required")
_LOCATION = re.compile(r"(?:https?:/)?/[\w.:-]+/[\w./-]*|https?://[\w.:-]+|[\w./-]+\.(?:pem|key|pub|crt|jks|json)")
_WORD = re.compile(r"(?:[a-z]{1,15}+|[A-Z]{1,15}+)?(?:[A-Z][a-z]{2,14}+|Id)*")
_UNSPEAKABLE = re.compile(r"[b-df-hj-np-tv-xz]{6}", re.IGNORECASE)
_PASSPHRASE = 20  # characters


def compile_marks(marks: Iterable[str]) -> re.Pattern[str]:
    """Return a pattern that finds any of these texts. Grouped by their first letter, they are found much faster."""
    groups = groupby(sorted(set(marks)), key=lambda mark: mark[0])
    ends = {first: "|".join(re.escape(mark[1:]) for mark in group) for first, group in groups}
    return re.compile("|".join(f"{re.escape(first)}(?:{rest})" for first, rest in ends.items()))


def names_secret(name: str) -> bool:
    """Return whether an option or variable with this name may hold a secret, whatever its value."""
    return re.search(WORDS, name, re.IGNORECASE) is not None


def names_secret_file(name: str) -> bool:
    """Return whether the whole content of a file with this name may be a secret."""
    return is_suspect(name) or re.search("key|jaas", name, re.IGNORECASE) is not None


def is_certain_secret(variable: str, value: str) -> bool:
    """Return whether the name of a variable ends with a word that leaves no doubt about its value."""
    return _CERTAIN.search(variable) is not None and value.lower() not in _SWITCHES


def is_secret_value(name: str, value: str) -> bool:
    """Return `is_secret_pair`, but False for `key=word`, and for a file's path unless the name means a password."""
    if not is_suspect(name) or (name.lower().lstrip("-") == "key" and is_setting(value)):
        return False
    if NAMES_FILE.search(name) and not _is_random(value):
        return False
    takes_file = not re.search(r"(?:pass(?:word|wd|phrase)?|pwd?|secret|token|http_credentials)$", name, re.IGNORECASE)
    return is_secret_pair(name, value) and not (takes_file and is_path(value))


def is_path(value: str) -> bool:
    """Return whether a value is an absolute path, and not Base64 that happens to begin with a slash."""
    if _BASE64.fullmatch(value):
        codes = [part for part in value.split("/") if not all(map(_is_word, re.split(r"\d+", part)))]
        if sum(map(len, codes)) > len(value) / 2:
            return False
    return _PATH.fullmatch(value) is not None and not _is_random(value)


def tokens_in_urls(text: str) -> list[tuple[int, int]]:
    """Return where the URLs in a text have a token, as those of webhooks do. Hashes in other URLs are no tokens."""
    return [
        part.span()
        for url in _URL_PATH.finditer(text)
        for part in _URL_PART.finditer(text, *url.span(1))
        if _is_random(part[0]) or (_HOOK.search(url[0][:500]) and not is_setting(part[0]))
    ]


def _is_random(text: str) -> bool:
    """Return whether a text has a long run of letters in both cases that are no words."""
    mixed = (code for code in _CODE.findall(text) if code not in (code.lower(), code.upper()))
    return any(not all(map(_is_word, re.split(r"\d+", code))) for code in mixed)


def is_suspect(name: str) -> bool:
    """Whether a name has one of the `WORDS` or `ENDINGS`, whatever it means there."""
    return bool(_SUSPECT.search(name))


def may_be_secret_pair(name: str, value: str) -> bool:
    """Whether a name is suspect, and its value is neither a switch nor the path that the name announces."""
    if not is_suspect(name) or value.lower() in _SWITCHES:
        return False
    return not (value.startswith("/") and NAMES_FILE.search(name))


@functools.lru_cache(maxsize=4096)
def is_secret_pair(name: str, value: str) -> bool:
    """Return whether the name of a variable, label or option marks its value as a secret.

    A name that only resembles that of a secret (`BYPASS_CACHE`), or names a setting of one (`TOKEN_TTL`), counts only
    if the value does not look like a setting.
    """
    if not may_be_secret_pair(name, value) or value.lower() in _STATES:
        return False
    if value.startswith("/") and name == "PWD":
        return False
    if not is_setting(value):
        return True
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|[.-]", "_", name).lower()
    if _PLAINLY_SECRET.search(words):
        return True
    if words.endswith("auth") and _LOGIN_METHODS.fullmatch(value.lower()):
        return False
    if _SETTING.search(words) or _LOCATION.fullmatch(value):
        return False
    return is_suspect(_OTHER_MEANING.sub("x", words)) or not _OTHER_MEANING.search(words)


def is_setting(value: str) -> bool:
    """Whether a value consists of words, numbers and short codes: `3600s`, `orders.v2.*`, `https://sso/oauth2`."""
    parts = re.split(r"[\s_.,:/*#-]+", value)
    codes = [part for part in parts if not _is_word(part) and not re.fullmatch(r"[0-9]{1,10}[a-z]{0,3}", part)]
    return len(codes) <= 2 and all(re.fullmatch(r"[A-Za-z]{1,5}[0-9]{1,3}", code) for code in codes)


def has_code(value: str) -> bool:
    """Whether a value has a long run of letters and digits that is no word, unlike `marathon01` or `web-k8s`."""
    return not all(_is_word(run.rstrip("0123456789")) for run in re.findall(r"[A-Za-z0-9]{8,}", value))


def is_distinctive(value: str) -> bool:
    """Whether a value is unlikely to stand in another text by chance, unlike `postgres`, `my-shop` or `100000`."""
    if value.isdigit():
        return len(value.strip("0")) >= 8
    return len(value) >= _PASSPHRASE or not all(_is_word(part) for part in re.split(r"[\s_./-]", value))


def _is_word(text: str) -> bool:
    return bool(_WORD.fullmatch(text)) and not _UNSPEAKABLE.search(text)
