"""Where programs take a password that no name announces. Records, outputs and the export share these rules.

The sources are the manuals of the programs. A new rule goes here, and not into `masking`, whose rules refuse files.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from runbook.secrets.words import compile_marks

READS_PASSWORD = r"""(?<![\w.-])(?:chpasswd|(?<!/etc/)(?:ht|smb)?passwd|kinit|cryptsetup|--password-stdin
    | sudo(?:\ +-\w+){0,4}?\ +(?:-[a-zA-Z]*S[a-zA-Z]*|--stdin))(?![\w.-])"""
"""A verbose pattern for a part of a command that reads a password from its standard input."""
URL_PASSWORD = re.compile(
    r"""://(?: (?<!http://)(?<!https://)[^\s:/@\[]*:(?!\d{1,5}(?:[;,?]|/[\w.-]*[;?]))
             | [^\s:/@\[]*:(?!\d{1,5}[/;,?\#])  # not the port in http://host:80/@me
        ) (?!\$)((?:(?!://)[^\s'"]){1,500})@""",
    re.VERBOSE,
)
"""The password in a URL, even if its `/`, `?` or `@` is not escaped."""

_GAP = r"(?>(?:[ \t]|\\\n)+)"
_WORD = r"""('[^']*'|"[^"]*"|[^\s&;|<>'"]+)"""
_VALUE = r"""('[^']*'|"[^"]*"|[^\s&'"]+)"""
_SQL_TEXT = r"""('(?:[^'\\]|\\.|'')*'|"(?:[^"\\]|\\.)*")"""
_OPTIONS = rf"(?>{_GAP}-\w+|{_GAP}\d+\b)"
_ARGUMENTS = r"""(?>'[^'\n]*'|"[^"\n]*"|\\[\s\S]|&(?!&)|[^\n|;&])*"""


@dataclass(frozen=True)
class PasswordRule:
    """A verbose pattern whose first group is a password.

    marks: a text must contain one of these in lower case, which is much faster to test.
    program: if given, the pattern counts only among the arguments of a program with such a name.
    """

    marks: tuple[str, ...]
    pattern: str
    program: str = ""

    def find(self, text: str) -> Iterator[re.Match[str]]:
        """Yield the matches in a text."""
        if not self.program:
            yield from _compile_pattern(self.pattern).finditer(text)
            return
        for command in _compile_pattern(rf"(?:{self.program})(?![\w./-])({_ARGUMENTS})").finditer(text):
            option = _compile_pattern(rf"(?<=\s)(?:{self.pattern})")
            for match in option.finditer(text, *command.span(1)):
                yield option.match(text, match.start()) or match  # without quotes, a password may have `;` or `|`


# A pattern with common marks begins with a plain letter, which a search finds fast.
# The letters before an option are those that the program takes without a value, as in `curl -su`.
_RULES = (
    PasswordRule(
        ("mysql", "mariadb"),
        rf"-[ABCEGHNXcfnqrstv]*p{_VALUE}",
        r"mysql(?<!/lib/mysql)(?:admin|binlog|check|dump|import|pump|sh|show|slap|_upgrade)?|mariadb(?:-[a-z]+)?",
    ),
    PasswordRule(
        ("curl",),
        rf"(?:-[0-6\#BGIJLNORSZafgijklnpqsv]*[uU](?:{_GAP})?|--(?:user|proxy-user|oauth2-bearer)(?:=|{_GAP})){_VALUE}",
        "curl",
    ),
    PasswordRule(("login",), rf"-p(?:=|{_GAP})?{_VALUE}", rf"(?:docker|podman|skopeo|registry){_GAP}login"),
    PasswordRule(("redis-cli",), rf"-a{_GAP}{_VALUE}", "redis-cli"),
    PasswordRule(
        ("ldap",), rf"-[LZcvx]*w(?:{_GAP})?{_WORD}", "ldap(?:search|add|modify|delete|whoami|passwd|compare|modrdn)"
    ),
    PasswordRule(
        ("sqlcmd", "bcp", "ipmitool", "mosquitto_"), rf"-P(?:{_GAP})?{_WORD}", "sqlcmd|bcp|ipmitool|mosquitto_[ps]ub"
    ),
    PasswordRule(("useradd", "usermod"), rf"-[Mmr]*p(?:{_GAP})?{_WORD}", "useradd|usermod"),
    PasswordRule(("-encrypt",), rf"--?encrypt(?:=|{_GAP}){_WORD}", "consul|nomad|serf"),
    PasswordRule(
        ("-u ", "-u=", "--user"),
        rf"-(?<!\S-)(?:u|-user(?:name)?)[ =]\S+{_GAP}-[pPw]\ *+(?!\d{{1,5}}(?!\S)){_VALUE}",  # after a user
    ),
    PasswordRule(("sshpass",), rf"\bsshpass(?:{_GAP}-v)?{_GAP}-v?p(?:{_GAP})?{_VALUE}"),
    PasswordRule(
        ("htpasswd",),
        rf"""\bhtpasswd(?=[^|;&]{{0,40}}\s-[a-zA-Z]*b)
            (?: (?={_OPTIONS}{{0,9}}{_GAP}-[a-zA-Z]*n)(?>{_OPTIONS}{{1,9}})  # with -n it takes no file
              | (?>{_OPTIONS}{{1,9}}){_GAP}\S+ ){_GAP}\S+{_GAP}{_WORD}""",
    ),
    PasswordRule(
        ("mosquitto_passwd",),
        rf"\bmosquitto_passwd(?=[^|;&\n]{{0,40}}\ -b)(?>(?:{_GAP}-\w+){{1,9}})(?:{_GAP}\S+){{2}}{_GAP}{_WORD}",
    ),
    PasswordRule(  # rabbitmqctl
        ("add_user", "change_password", "authenticate_user"),
        rf"\b(?:add_user|change_password|authenticate_user){_GAP}\S+{_GAP}{_WORD}",
    ),
    PasswordRule(("mc ",), rf"\bmc\ +(?:alias\ +set|config\ +host\ +add)(?:{_GAP}\S+){{3}}{_GAP}{_WORD}"),
    PasswordRule(("openssl",), rf"\bopenssl\ +passwd(?>(?:{_GAP}-salt\ +\S+|{_GAP}-\w+)*){_GAP}{_WORD}"),
    PasswordRule(("masterauth", "requirepass"), rf"\b(?:masterauth|requirepass)[ =]+{_WORD}"),  # Redis
    PasswordRule(("addauth",), rf"\baddauth\ +digest\ +{_WORD}"),  # ZooKeeper's shell
    PasswordRule(("--auth",), rf"--auth{_GAP}(?=[^\s:]+:){_VALUE}"),
    PasswordRule(
        ("identified",),
        rf"""\b(?i:identified\s+(?:with\s+['"]?\w+['"]?\s+)?by)\s+((?:{_SQL_TEXT}|{_WORD}))""",
    ),
    PasswordRule(
        ("password(", "password for"), rf"\b(?i:password\(\s*|set\s+password\s+for\s+[^\s=]+\s*=\s*){_SQL_TEXT}"
    ),
    PasswordRule(
        ("passw", "kinit", "cryptsetup", "sudo "),
        rf"""echo\ +(?:-\w+\ +)?('[^']*'|"[^"]*"|[^\s|]+)\ *\|(?=[^|;&\n]{{0,200}}?{READS_PASSWORD})""",
    ),
    PasswordRule(("@",), URL_PASSWORD.pattern),
    PasswordRule(("@tcp(", "@unix("), rf":(?=[^\s:]{{1,200}}@(?:tcp|unix)\(){_VALUE}"),  # Go's driver for MySQL
    PasswordRule(("jdbc:oracle:",), rf"\bjdbc:oracle:\w+:\w+/{_VALUE}"),
    PasswordRule(("sig=", "signature="), rf"[?&](?i:[\w-]*(?:signature|sig))={_VALUE}"),
    PasswordRule(("hooks.slack.com",), rf"hooks\.slack\.com/services/{_VALUE}"),
    PasswordRule(
        ("/webhook", "api.telegram.org"),
        rf"\b(?:discord(?:app)?\.com/api/webhooks/|office\.com/webhook\w*/|api\.telegram\.org/bot){_WORD}",
    ),
)
MARKS = tuple(dict.fromkeys(mark for rule in _RULES for mark in rule.marks))
"""A text in which a rule finds a password has one of these."""
_MARK = compile_marks(MARKS)
_SHORT = 200  # characters; in a longer text, a search for each mark is faster than one for all


def find_passwords(text: str) -> Iterator[re.Match[str]]:
    """Yield a match for each password in a command line. Its first group is the password, with its quotes."""
    lower = text.lower()
    if len(lower) < _SHORT and not _MARK.search(lower):
        return
    present = {mark for mark in MARKS if mark in lower}
    for rule in _RULES:
        if not present.isdisjoint(rule.marks):
            yield from rule.find(text)


@cache
def _compile_pattern(pattern: str) -> re.Pattern[str]:
    return re.compile(pattern, re.VERBOSE)
