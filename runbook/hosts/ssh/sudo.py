"""Run a script as root with sudo."""

import re

import paramiko

from runbook._util.shell_text import quote, sh
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.login import Login

_ASKS, _PROMPT, _GRANTED = "runbook-sudo-asks", "runbook-sudo-prompt", "runbook-sudo-granted"
_MARKS = re.compile(rf"{_ASKS} \d+\n|{_PROMPT}\n?")
_NOT_PERMITTED = re.compile("Sorry, user|not allowed|not in the sudoers")
_MISSING = re.compile("sudo: (command )?not found")

# The text first finds out whether sudo asks for a password. If so, it starts sudo only when `SudoPrompt` sends one, on
# standard input: PAM counts a prompt without an answer as a failure. root's shell skips its input up to an empty line,
# so that it never executes a password that sudo has not read.
#
# If sudo requires a terminal (requiretty, the default of CentOS 7.0 to 7.2), the command `script` provides one, and the
# text runs again in it. sudo only opens /dev/tty, so the streams remain those of the connection. The exit status is
# returned through descriptor 6, because `script` of util-linux 2.23 may end before its command. The shell gets a
# session of its own: otherwise a daemon that it starts would end with the terminal. setsid runs within `sh -c`, because
# it does not wait for its command if it leads a process group. The text is one line without single quotes: it is quoted
# with them, and csh as a login shell accepts no newline within quotes.
SUDO_TEXT = sh(
    t"text=$1; "
    t'shell="exec /bin/sh -s"; '
    t"set -- -s; "
    rt'[ -z "$RUNBOOK_TERMINAL" ] || {{ shell="setsid /bin/sh -s; exit \$?"; set -- -c "$shell"; }}; '
    t"message=$(LC_ALL=C sudo -n /bin/sh -c : 2>&1 </dev/null) && "
    t'{{ read -r offer; [ -z "$offer" ] || echo {_GRANTED} >&2; exec sudo -n /bin/sh "$@"; }}; '
    t'case $RUNBOOK_TERMINAL$message in ("sudo: "*"must have a tty"*) command -v script >/dev/null && '
    t"{{ RUNBOOK_TERMINAL=$text SHELL=/bin/sh; export RUNBOOK_TERMINAL SHELL; exec 3>&0 4>&1 5>&2; "
    rt'status=$(script -q -c "( eval \"\$RUNBOOK_TERMINAL\" ) <&3 >&4 2>&5 3<&- 4>&- 5>&- 6>&-; echo \$? >&6" '
    t"/dev/null 6>&1 </dev/null >/dev/null 2>&1); "
    t'[ -z "$status" ] || exit "$status"; }}; '
    t'echo "$message" >&2; exit 97;; esac; '
    t"read -r offer; "
    t'case $message in (*password*) [ -n "$offer" ] || '
    t'{{ echo "sudo asks for a password, and none is configured: $message" >&2; exit 97; }};; '
    t'(*) echo "$message" >&2; [ -n "$offer" ] || exit 97;; esac; '
    t"LC_ALL=C; export LC_ALL; "
    rt'exec /bin/sh -c "echo {_ASKS} \$\$ >&2; read -r start && exec \"\$@\"" runbook sudo -k -S -p {_PROMPT} '
    rt'/bin/sh -c "echo {_GRANTED} >&2; while IFS= read -r line && [ \"\$line\" ]; do :; done; $shell"'
)
SUDO = sh(t"/bin/sh -c 'eval \"$1\"' runbook {quote(SUDO_TEXT)}")
"""The command that runs its standard input, after an empty line, as a script of root. `SudoPrompt` may come first."""
SUDO_REFUSED = 97
"""The exit status of SUDO if sudo refused."""


class WrongPassword(Exception):
    """sudo did not accept the password. The text is the cause."""


class SudoPrompt:
    """The dialogue about the password, on a channel that has started SUDO. Methods raise the errors of paramiko."""

    def __init__(self, channel: paramiko.Channel) -> None:
        self._channel = channel
        self._received = b""
        self.pid = 0
        """The process of sudo on the host, once it has asked."""

    @property
    def is_granted(self) -> bool:
        """Whether root's shell waits for the script."""
        return f"{_GRANTED}\n" in self._text

    @property
    def asks_again(self) -> bool:
        """Whether sudo waits at a second prompt."""
        return self._text.count(_PROMPT) > 1

    @property
    def output(self) -> str:
        """The standard error so far, without the words of the dialogue."""
        return _MARKS.sub("", self._text).strip()

    def offer_password(self) -> bool:
        """Announce that there is a password, and return whether sudo needs it."""
        channels.send(self._channel, "password\n")
        while not (asks := re.search(rf"{_ASKS} (\d+)\n", self._text)):
            if self.is_granted or not self._receive_stderr():
                return False
        self.pid = int(asks[1])
        return True

    def send_password(self, password: str) -> None:
        """Start sudo with the password, and wait until it grants, asks again, or ends."""
        channels.send(self._channel, f"\n{password}\n")
        while not (self.is_granted or self.asks_again) and self._receive_stderr():
            continue

    @property
    def _text(self) -> str:
        return self._received.decode("utf-8", "backslashreplace")

    def _receive_stderr(self) -> bool:
        data = self._channel.recv_stderr(1 << 15)
        self._received += data
        return bool(data)


def is_of_sudo(output: str) -> bool:
    """Return whether `output` has a message of sudo. A login text may merely mention it."""
    return bool(re.search("^(sudo: |Sorry, user )", output, re.MULTILINE))


def spares_password(output: str) -> bool:
    """Return whether the `output` of a failed sudo shows a cause other than the password."""
    return bool(_NOT_PERMITTED.search(output) or _MISSING.search(output))


def wrong_password_hint(login: Login) -> str:
    """Return the hint for a password that sudo has refused."""
    return (
        "check ssh.become_password, which is that of the login, not of root; a new command tries it once "
        f"more, and another try may lock the account (`faillock --user {login.user}`)"
    )


def sudo_hint(login: Login, output: str) -> str:
    """Return the hint for a refusal by sudo, chosen by the `output` of sudo."""
    if "tty" in output or "terminal" in output:
        return (
            f"add `Defaults:{login.user} !requiretty` to the host's sudoers (`visudo -f /etc/sudoers.d/runbook`), or "
            "install the `script` command of util-linux there, which gives sudo a terminal"
        )
    if "none is configured" in output:
        return f"set ssh.become_password, or allow {login.user} `NOPASSWD: ALL` in the host's sudoers"
    if _NOT_PERMITTED.search(output):
        return f"allow {login.user} to run every command as root: `{login.user} ALL=(ALL) ALL` in the host's sudoers"
    return f"check ssh.become_password, and the rules for {login.user} on the host (`sudo -l -U {login.user}`)"
