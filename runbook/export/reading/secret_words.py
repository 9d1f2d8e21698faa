"""Distinguish secrets from ordinary words, by a name and by the look of a value.

`runbook.secrets` masks whatever might be a secret, which costs a log nothing. Here each false alarm is a value that
the operator must provide by hand.
"""

from __future__ import annotations

import functools
import re

from runbook.secrets import SECRET_WORDS

WORDS = "|".join(SECRET_WORDS).replace("_", "[_.-]?")
"""A pattern for the parts of a name that suggest a secret."""
ENDINGS = r"key|key_b64|key_base64|pw|salt|auth|authorization|erlang_cookie"
"""A pattern for the last words of a name that suggest one."""
NAMES_FILE = re.compile(r"(?:file|path|dir)[\s=]*$", re.IGNORECASE)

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
        |audience|scopes?|region|version|enabled|required|url|uri|endpoint|host|port|file|path|dir)$
      | (?:secrets|tokens?|credentials)_(?:backend|store|bucket|table)$""",
    re.VERBOSE,
)
_SWITCHES = ("", "true", "false", "yes", "no", "on", "off", "0", "1")
_STATES = ("none", "null", "enabled", "disabled")
_PLAINLY_SECRET = re.compile(r"(?:password|passwd|passphrase|_pwd|secret|secret_key|api_key|token)$")
_LOGIN_METHODS = re.compile(r"basic|digest|plain|login|simple|ldap|kerberos|oauth2?|oidc|jwt|token|htpasswd|required")
_LOCATION = re.compile(r"(?:https?:/)?/[\w.:-]+/[\w./-]*|https?://[\w.:-]+|[\w./-]+\.(?:pem|key|pub|crt|jks|json)")
_WORD = re.compile(r"(?:[a-z]{1,15}+|[A-Z]{1,15}+)?(?:[A-Z][a-z]{2,14}+|Id)*")
_UNSPEAKABLE = re.compile(r"[b-df-hj-np-tv-xz]{6}", re.IGNORECASE)
_PASSPHRASE = 20  # characters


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
    """Whether the name of a variable, label or option marks its value as a secret.

    A name that only resembles that of a secret (`BYPASS_CACHE`), or names a setting of one (`TOKEN_TTL`), does so
    unless the value looks like a setting too.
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


def is_distinctive(value: str) -> bool:
    """Whether a value is unlikely to stand in another text by chance, unlike `postgres`, `my-shop` or `100000`."""
    if value.isdigit():
        return len(value.strip("0")) >= 8
    return len(value) >= _PASSPHRASE or not all(_is_word(part) for part in re.split(r"[\s_./-]", value))


def _is_word(text: str) -> bool:
    return bool(_WORD.fullmatch(text)) and not _UNSPEAKABLE.search(text)
