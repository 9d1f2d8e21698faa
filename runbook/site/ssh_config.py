"""Read a configuration file of OpenSSH's client, and find the options that apply to a host.

paramiko's SSHConfig has no Include, evaluates Match differently, and names no line in its errors.

`ssh -G` takes 7 ms of CPU per host: for 50 hosts, a tenth of `runbook check`, and a third of the client's time in
benchmarks/results/converge.md. It prints the files of UserKnownHostsFile without their quotes, so a path with a blank
is lost. It does not name the line of a ProxyCommand, which records show in place of the command.

Sources: ssh_config(5); readconf.c, ssh.c and argv_split in misc.c of OpenSSH 9.2. The tests compare with `ssh -G`.
"""

import getpass
import glob
import hashlib
import os
import re
import shlex
import socket
import stat
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from runbook._util.paths import read_regular
from runbook.errors import COMMAND_LINE, ParameterError
from runbook.signing.allowed_signers import matches
from runbook.site.errors import did_you_mean
from runbook.site.ssh_keywords import ALIASES, CHOICES, IGNORED, LISTS, OTHER_TRUST, SINGLE, USED

PERSONAL = Path("~/.ssh/config")
SYSTEM = Path("/etc/ssh/ssh_config")
"""Read after ~/.ssh/config, and not after another file: like `ssh` without and with `-F`."""
LARGEST = 16 << 20
"""Maximum size of a file in bytes."""
DEEPEST = 16
"""Maximum nesting of Include (READCONF_MAX_DEPTH)."""
_UNITS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}
EXEC_TIMEOUT = 30.0
"""Seconds that the command of a `Match exec` may take."""

_CRITERIA = ("all", "canonical", "final", "exec", "host", "originalhost", "user", "localuser", "tagged")
_NAME = re.compile(r"\w[\w.+-]*")
_INERT = re.compile(r"(?!-)[\w.+@:%/-]+")
"""Text that is one literal word and no option for a shell, within any quotes or none."""
_WORD = re.compile(r"""(?>\\["'\\ ]|"(?>\\["'\\]|[^"])*+"|'(?>\\["'\\]|[^'])*+'|[^ \t"'])++""")
_QUOTED = re.compile(r"""\\(["'\\ ])|"((?>\\["'\\]|[^"])*+)"|'((?>\\["'\\]|[^'])*+)'""")


@dataclass(frozen=True)
class Directive:
    """One line of a configuration file.

    text: everything after the keyword, as written.
    included: for Include, the directives of each file that it names.
    """

    file: Path
    line: int
    keyword: str
    text: str
    words: tuple[str, ...] = ()
    included: tuple[tuple[Directive, ...], ...] = ()

    @property
    def name(self) -> str:
        """The keyword in lower case, under its current name."""
        name = self.keyword.lower()
        return ALIASES.get(name, name)

    def error(self, message: str, hint: str) -> ParameterError:
        return ParameterError.of(self.file, self.keyword, message, hint, line=self.line)

    def expand(self, text: str, tokens: Mapping[str, str]) -> str:
        """Return `text` with each `%x` replaced by `tokens[x]`. Raises ParameterError for another token."""

        def look_up_token(token: re.Match[str]) -> str:
            if token[1] != "%" and token[1] not in tokens:
                known = " ".join(f"%{name}" for name in tokens)
                raise self.error(f"unknown token {token[0]}", f"write %% for a percent sign; known here: {known}")
            return tokens.get(token[1], "%")

        return re.sub("%(.?)", look_up_token, text)


@dataclass
class Options:
    """The options that apply to the host `alias`, by keyword in lower case. The first value of each counts."""

    alias: str
    given_user: str | None = None
    given_port: int | None = None
    directives: dict[str, list[Directive]] = field(default_factory=dict)
    final_name: str | None = None

    def first(self, name: str) -> Directive | None:
        """Return the line that sets an option, if there is one."""
        return next(iter(self.directives.get(name, ())), None)

    def word(self, name: str, default: str = "") -> str:
        """Return the value of an option with one argument."""
        return directive.words[0] if (directive := self.first(name)) else default

    def enabled(self, name: str) -> bool:
        """Return whether a switch is on; the default is off."""
        return self.word(name, "no").lower() not in ("no", "false")

    @property
    def hostname(self) -> str:
        """The name or address to connect to."""
        if self.final_name is not None:
            return self.final_name
        directive = self.first("hostname")
        return directive.expand(directive.words[0], {"h": self.alias}) if directive else self.alias

    @property
    def user(self) -> str:
        """The login name; by default that of the local user."""
        return self.given_user or self.word("user") or getpass.getuser()

    @property
    def port(self) -> int:
        return self.given_port or port_number(self.word("port", "22"))

    @property
    def connect_timeout(self) -> int | None:
        """The seconds of ConnectTimeout; None without a limit. `none` leaves it unset, so a later line counts."""
        values = (directive.words[0] for directive in self.directives.get("connecttimeout", ()))
        return next((seconds_of(value) for value in values if value != "none"), None) or None

    @property
    def proxy(self) -> Directive | None:
        """The ProxyJump or ProxyCommand that applies: whichever came first.

        `ProxyCommand none` switches both off, and `ProxyJump none` only ProxyJump.
        """
        jumps = True
        for directive in self.directives.get("proxy", ()):
            none = [word.lower() for word in directive.words] == ["none"]
            if directive.name == "proxycommand":
                return None if none else directive
            if jumps and not none:
                return directive
            jumps = False
        return None

    @property
    def tokens(self) -> dict[str, str]:
        """The values of the tokens in ssh_config(5), TOKENS."""
        local, port = socket.gethostname(), str(self.port)
        connection = f"{local}{self.hostname}{port}{self.user}".encode()
        return {
            "C": hashlib.sha1(connection, usedforsecurity=False).hexdigest(),
            "d": str(Path.home()),
            "h": self.hostname,
            "i": str(os.getuid()),
            "k": self.word("hostkeyalias").lower() or self.alias,
            "L": local.partition(".")[0],
            "l": local,
            "n": self.alias,
            "p": port,
            "r": self.user,
            "u": getpass.getuser(),
        }

    def command(self, directive: Directive, text: str, allowed: str | None = None) -> str:
        """Return a command or a list of jump hosts with its tokens expanded. `allowed`: their letters; default: all.

        Raises ParameterError if a token would insert a given name that a shell could interpret. Quoting cannot help,
        because the token may stand within quotes. The values of the configuration itself are trusted, as by `ssh`.
        """
        tokens = {name: value for name, value in self.tokens.items() if allowed is None or name in allowed}
        given = {"h": self.alias, "k": self.alias, "n": self.alias, "r": self.given_user}
        for token in re.findall("%(.?)", text):
            if (value := given.get(token)) and not _INERT.fullmatch(value):
                message = f"%{token} would put {value!r} into a command"
                raise directive.error(message, "use a name of letters, digits and _ . + @ -")
        return directive.expand(text, tokens)


class _Blocks:
    """The directives of one file, indexed by the names in its Host lines: a file may have a block for each host."""

    def __init__(self, directives: Sequence[Directive]) -> None:
        self._blocks: list[list[Directive]] = [[]]
        self._general = [0]
        self._named: dict[str, list[int]] = {}
        for directive in directives:
            if directive.name in ("host", "match"):
                number = len(self._blocks)
                self._blocks.append([])
                if directive.name == "match" or set(directive.text) & set("*?!"):
                    self._general.append(number)
                else:
                    for name in set(directive.words):
                        self._named.setdefault(name, []).append(number)
            self._blocks[-1].append(directive)

    def concerning(self, name: str) -> Iterator[Directive]:
        """Yield the directives in their order, without the blocks that only name other hosts."""
        for number in sorted([*self._general, *self._named.get(name, ())]):
            yield from self._blocks[number]


class SshConfig:
    """A configuration file with all files that it includes.

    Raises ParameterError with file and line for a mistake in any line, and OSError if `path` cannot be read.
    ~/.ssh/config may be missing, as for `ssh`.
    """

    def __init__(self, path: Path) -> None:
        base = PERSONAL.expanduser().parent
        if path == PERSONAL.expanduser():
            files = [(file, file.parent) for file in (path, SYSTEM) if os.path.lexists(file)]
        else:
            files = [(path, base)]
        self._files = [_read_directives(file, directory, 0) for file, directory in files]
        self._directives = [directive for file in self._files for directive in _flatten_includes(file)]
        _refuse_unknown(self._directives)
        self._has_final = any(
            criterion == "final"
            for directive in self._directives
            if directive.name == "match"
            for _, criterion, _ in _parse_match_criteria(directive)
        )
        self._statuses: dict[str, bool] = {}
        included = (file for directive in self._directives for file in directive.included)
        self._blocks = {id(file): _Blocks(file) for file in (*self._files, *included)}

    def locate(self, name: str) -> tuple[str, str | None]:
        """Return address and alias (None if not needed) of a host named by either. May run `Match exec` commands."""
        if not _NAME.fullmatch(name):  # a cluster may announce any text
            return name, None
        if not re.fullmatch(r"[\d.]+", name):
            options = self.options(name)
            if options.hostname != name.lower() and not options.hostname.startswith(("127.", "localhost")):
                return options.hostname, name
        block: Sequence[str] = ()
        aliases = []
        for directive in self._directives:
            if directive.name in ("host", "match"):
                block = directive.words if directive.name == "host" else ()
                if name in block:
                    return name, None
            elif directive.name == "hostname" and directive.words[0].lower() == name.lower():
                aliases += [word for word in block if not set(word) & set("*?!")][:1]
        return name, aliases[0] if len(aliases) == 1 else None  # several are different ports or users

    def user_of(self, names: Iterable[str]) -> str | None:
        """Return the User that is configured for the first of these hosts that has one."""
        users = (self.options(self.locate(name)[1] or name).word("user") for name in names if _NAME.fullmatch(name))
        return next(filter(None, users), None)

    def options(self, alias: str, user: str | None = None, port: int | None = None) -> Options:
        """Return the options of `ssh -l USER -p PORT ALIAS`. Runs the commands of `Match exec`.

        Raises ParameterError for a wrong token, or a command that does not end.
        """
        options = Options(alias, user, port)
        for file in self._files:
            self._collect_options(file, options)
        options.final_name = _canonicalize_hostname(options)
        if self._has_final or options.enabled("canonicalizehostname"):
            for file in self._files:
                self._collect_options(file, options)
        return options

    def _collect_options(self, directives: Sequence[Directive], options: Options) -> None:
        """Add to `options.directives` the lines whose Host or Match block applies. Runs `Match exec` commands."""
        active, host = True, options.final_name or options.alias
        for directive in self._blocks[id(directives)].concerning(host):
            name = directive.name
            if name == "host":
                active = _host_matches(directive.words, host)
            elif name == "match":
                active = all(
                    self._is_criterion_met(directive, criterion, argument, options) != negated
                    for negated, criterion, argument in _parse_match_criteria(directive)
                )
            elif active and name == "include":
                for file in directive.included:
                    self._collect_options(file, options)
            elif active and (name in USED or name in OTHER_TRUST):
                key = "proxy" if name in ("proxyjump", "proxycommand") else name
                options.directives.setdefault(key, []).append(directive)

    def _is_criterion_met(self, directive: Directive, criterion: str, argument: str, options: Options) -> bool:
        """Return whether one criterion of a Match line holds for the host. For `exec`, run its command."""
        match criterion:
            case "all":
                return True
            case "canonical" | "final":
                return options.final_name is not None
            case "exec":
                return self._run_match_command(directive, options.command(directive, argument))
            case "host":
                return matches(argument.lower(), options.hostname.lower())
            case "originalhost":
                return matches(argument.lower(), options.alias.lower())
        subjects = {"user": options.user, "localuser": getpass.getuser(), "tagged": options.word("tag")}
        return matches(argument, subjects[criterion])

    def _run_match_command(self, directive: Directive, command: str) -> bool:
        """Run a `Match exec` command on this machine, and return whether it succeeded.

        The result is cached. Raises ParameterError if it cannot run or does not end.
        """
        if command not in self._statuses:
            quiet = subprocess.DEVNULL
            try:
                ended = subprocess.run(
                    [shell(), "-c", command], stdin=quiet, stdout=quiet, stderr=quiet, timeout=EXEC_TIMEOUT, check=False
                )
            except subprocess.TimeoutExpired:
                message = f"the command did not end within {EXEC_TIMEOUT:g} s"
                raise directive.error(message, "run it by hand: it must not wait for input") from None
            except OSError as error:
                raise directive.error(f"{shell()} cannot be run: {error.strerror}", "correct $SHELL") from error
            self._statuses[command] = ended.returncode == 0
        return self._statuses[command]


def read_config(path: Path) -> SshConfig:
    """Return the configuration that the option --ssh-config names. Raises ParameterError."""
    try:
        return SshConfig(Path(os.path.abspath(os.path.expanduser(path))))
    except OSError as error:
        message = f"{path} cannot be read: {error.strerror}"
        raise ParameterError.of(COMMAND_LINE, "--ssh-config", message, "correct the path") from error


def portable(path: Path) -> str:
    """Return a path for a shared parameter file: as `~/.ssh/…` if it lies there, and otherwise absolute."""
    absolute = Path(os.path.abspath(os.path.expanduser(path)))
    return f"~/{absolute.relative_to(Path.home())}" if absolute.is_relative_to(Path.home() / ".ssh") else str(absolute)


def shell() -> str:
    """Return the shell in which OpenSSH runs the commands of a configuration."""
    return os.environ.get("SHELL") or "/bin/sh"


def seconds_of(text: str) -> int | None:
    """Return the whole seconds of a time such as `90`, `1m30s` or `1.5s`; None if it is none.

    Source: convtime in misc.c. Since OpenSSH 10.3 the seconds may have a fraction, which it drops.
    """
    whole = re.sub(r"(?<![0-9.])([0-9]*)\.[0-9]+(?=s|$)", lambda number: number[1] or "0", text.lower())
    if not re.fullmatch(r"\+?(?:[0-9]{1,10}(?![0-9])[smhdw]?)+", whole):
        return None
    seconds = sum(int(number) * _UNITS[unit] for number, unit in re.findall("([0-9]+)([smhdw]?)", whole))
    return seconds if seconds < 2**31 else None


def port_number(text: str) -> int:
    """Return the port with this number or service name, or 0 if there is none."""
    if re.fullmatch(r"\+?[0-9]{1,9}", text):
        return int(text) if int(text) <= 65535 else 0
    try:
        return socket.getservbyname(text, "tcp")
    except OSError, ValueError:
        return 0


def _host_matches(patterns: Sequence[str], name: str) -> bool:
    return matches(",".join(pattern for pattern in patterns if "," not in pattern), name)


def _canonicalize_hostname(options: Options) -> str:
    """Return the host name in lower case. With CanonicalizeHostname, add the first domain in which DNS finds it."""
    name, directive = options.hostname.lower(), options.first("canonicalizehostname")
    if directive is None or not options.enabled(directive.name) or re.fullmatch(r"[\d.]+|.*:.*", name):
        return name
    if options.proxy and directive.words[0].lower() != "always":
        return name
    if name.endswith("."):
        return name.removesuffix(".")
    if name.count(".") > int(options.word("canonicalizemaxdots", "1")):
        return name
    domains = options.first("canonicaldomains")
    for domain in domains.words if domains else ():
        try:
            socket.getaddrinfo(f"{name}.{domain}.", None)
        except OSError, UnicodeError:
            continue
        return f"{name}.{domain.lower()}"
    if options.word("canonicalizefallbacklocal").lower() in ("no", "false"):
        raise directive.error(
            f"{name} is in none of the CanonicalDomains",
            "correct the host's name, or add its domain to CanonicalDomains",
        )
    return name


# syntax


def _read_directives(path: Path, base: Path, depth: int) -> tuple[Directive, ...]:
    """Read and validate a file, and those that it includes relative to `base`; return its directives.

    Raises ParameterError for an invalid line, or if another user can write the file.
    """
    text = read_regular(path, LARGEST).decode("utf-8-sig", errors="surrogateescape")
    status = path.stat()
    if status.st_uid not in (0, os.getuid()) or status.st_mode & stat.S_IWOTH:
        message = "another user can write this file, which can run commands"
        raise ParameterError.of(
            path, "", message, f"make yourself its owner, then run: chmod 600 {shlex.quote(str(path))}"
        )
    directives = []
    for number, line in enumerate(text.split("\n"), 1):
        parts = re.fullmatch(r"([^ \t=]*)[ \t]*=?[ \t]*(.*)", line.strip(" \t\r\f"), re.DOTALL)
        if parts is None or not parts[0] or parts[0].startswith("#"):
            continue
        keyword = re.sub(r'^(\w*)"(\w+)"$', r"\1\2", parts[1])  # strdelim in misc.c
        bare = Directive(path, number, keyword, parts[2])
        words = _split_arguments(bare)
        included = tuple(_read_included_files(bare, words, base, depth)) if bare.name == "include" else ()
        directives.append(Directive(path, number, bare.keyword, bare.text, words, included))
        _validate_directive(directives[-1])
    return tuple(directives)


def _split_arguments(directive: Directive) -> tuple[str, ...]:
    """Return the arguments without their quotes, up to a comment."""

    def unquoted(part: re.Match[str]) -> str:
        return part[1] or re.sub(r"""\\(["'\\])""", r"\1", part[2] or part[3] or "")

    if "\0" in directive.text:
        raise directive.error("the line contains a null byte", "save the file as UTF-8")
    words, rest = [], directive.text
    while rest and not rest.startswith("#"):
        word = _WORD.match(rest)
        if word is None or rest[word.end() :].startswith(("'", '"')):
            raise directive.error("a quote is not closed", "close it, or write \\ before it")
        words.append(_QUOTED.sub(unquoted, word[0]))
        rest = rest[word.end() :].lstrip(" \t")
    return tuple(words)


def _read_included_files(
    directive: Directive, patterns: Sequence[str], base: Path, depth: int
) -> Iterator[tuple[Directive, ...]]:
    """Yield the directives of each file that an Include line matches. Raises ParameterError."""
    for pattern in patterns:
        for name in sorted(glob.glob(os.path.join(glob.escape(str(base)), os.path.expanduser(pattern)))):
            if depth >= DEEPEST:
                raise directive.error(
                    f"files are included more than {DEEPEST} levels deep", "remove the Include that forms a loop"
                )
            if os.path.isdir(name) or not os.path.exists(name):
                continue
            try:
                yield _read_directives(Path(name), base, depth + 1)
            except OSError as error:
                raise directive.error(
                    f"{name} cannot be read: {error.strerror}",
                    "make that file readable, or remove it from this Include",
                ) from error


def _flatten_includes(directives: Sequence[Directive]) -> Iterator[Directive]:
    for directive in directives:
        yield directive
        for file in directive.included:
            yield from _flatten_includes(file)


def _validate_directive(directive: Directive) -> None:
    """Raise ParameterError if a directive that the runbook evaluates has a missing or invalid value."""
    name, words = directive.name, directive.words
    if name not in USED:
        return
    if not words or not all(words):
        raise directive.error("no value", "add one, or remove the line")
    if len(words) > 1 and (name in SINGLE or name in LISTS or name in CHOICES):
        raise directive.error(f"expected one value, got {len(words)}", "put a value with blanks in quotes")
    if name in CHOICES and words[0].lower() not in CHOICES[name]:
        raise directive.error(f"unknown value {words[0]!r}", f"known: {', '.join(CHOICES[name])}")
    if name == "port" and not port_number(words[0]):
        raise directive.error(f"{words[0]!r} is not a port", "write a number from 1 to 65535")
    if name == "connecttimeout" and words[0] != "none" and seconds_of(words[0]) is None:
        raise directive.error(f"{words[0]!r} is not a time", "write seconds, such as 30, or 1m30s")
    if name == "canonicalizemaxdots" and not re.fullmatch("[0-9]{1,9}", words[0]):
        raise directive.error(f"{words[0]!r} is not a number", "write decimal digits")
    if name == "match":
        _parse_match_criteria(directive)


def _parse_match_criteria(directive: Directive) -> list[tuple[bool, str, str]]:
    """Return the criteria of a Match line: whether each is negated, its name, and its argument."""
    criteria, words = [], iter(directive.words)
    for word in words:
        name, _, argument = word.removeprefix("!").partition("=")
        if (name := name.lower()) not in _CRITERIA:
            raise directive.error(f"the criterion {name!r} is not supported", f"known: {', '.join(_CRITERIA)}")
        if name not in ("all", "canonical", "final") and not (argument := argument or next(words, "")):
            raise directive.error(f"{name} has no argument", f"write its pattern or command after `{name}`")
        criteria.append((word.startswith("!"), name, argument))
    names = [name for _, name, _ in criteria]
    if "all" in names and (names[-1] != "all" or len(names) > 2):
        raise directive.error(
            "`all` cannot be combined with other criteria", "remove the word `all` from this Match line"
        )
    return criteria


def _refuse_unknown(directives: Sequence[Directive]) -> None:
    """Refuse a keyword that OpenSSH does not have: a mistyped ProxyJump would send the connection elsewhere."""
    tolerated = ""
    for directive in directives:
        if directive.name == "ignoreunknown":
            tolerated += f",{directive.words[0].lower()}"
        elif directive.name not in USED and directive.name not in IGNORED and not matches(tolerated, directive.name):
            hint = did_you_mean(directive.name, [*USED, *IGNORED]) or "remove the line, or list it under IgnoreUnknown"
            raise directive.error("unknown option", hint)
