"""Run a script as root with sudo."""

from __future__ import annotations

import re

from runbook.remote.ssh.login import Login

# The password is the first line of standard input, never an argument. `sudo -S` reads this line only if sudo asks for a
# password; otherwise the shell would execute it. So the text first finds out whether sudo asks, and then forces it to
# ask (-k). If sudo requires a terminal (requiretty, the default of CentOS 7.0 to 7.2), the command `script` provides
# one, and the text runs again in it. sudo only opens /dev/tty, so the streams remain those of the connection. The exit
# status is returned through descriptor 6, because `script` of util-linux 2.23 may end before its command. The shell
# gets a session of its own: otherwise a daemon that it starts would end with the terminal. setsid runs within `sh -c`,
# because it does not wait for its command if it leads a process group. The text is one line without single quotes: it
# is quoted with them, and csh as a login shell accepts no newline within quotes.
SUDO_TEXT = "; ".join(
    (
        "text=$1",
        "set -- -s",
        r'[ -z "$RUNBOOK_TERMINAL" ] || set -- -c "setsid /bin/sh -s; exit \$?"',
        "message=$(LC_ALL=C sudo -n /bin/sh -c : 2>&1 </dev/null) && "
        '{ IFS= read -r secret; exec sudo -n /bin/sh "$@"; }',
        'case $RUNBOOK_TERMINAL$message in ("sudo: "*"must have a tty"*) command -v script >/dev/null && '
        "{ RUNBOOK_TERMINAL=$text SHELL=/bin/sh; export RUNBOOK_TERMINAL SHELL; exec 3>&0 4>&1 5>&2; "
        r'status=$(script -q -c "( eval \"\$RUNBOOK_TERMINAL\" ) <&3 >&4 2>&5 3<&- 4>&- 5>&- 6>&-; echo \$? >&6" '
        "/dev/null 6>&1 </dev/null >/dev/null 2>&1); "
        '[ -z "$status" ] || exit "$status"; }; '
        'echo "$message" >&2; exit 97;; esac',
        "IFS= read -r secret",
        'case $message in (*password*) [ -n "$secret" ] || '
        '{ echo "sudo asks for a password, and none is configured: $message" >&2; exit 97; };; '
        '(*) echo "$message" >&2; [ -n "$secret" ] || exit 97;; esac',
        r'printf "%s\n" "$secret" | sudo -k -S -p "" -v || exit 97',
        r'{ printf "%s\n" "$secret"; exec cat; } | sudo -k -S -p "" /bin/sh "$@"',
    )
)
SUDO = f"/bin/sh -c 'eval \"$1\"' runbook '{SUDO_TEXT}'"
"""The command that runs its standard input as a script, as root. The first line is the password, or empty."""
SUDO_REFUSED = 97
"""The exit status of SUDO if sudo refused."""


def sudo_hint(login: Login, output: str) -> str:
    """Return the hint for a refusal by sudo, chosen by the `output` of sudo."""
    if "tty" in output or "terminal" in output:
        return (
            f"add `Defaults:{login.user} !requiretty` to the host's sudoers (`visudo -f /etc/sudoers.d/runbook`), or "
            "install the `script` command of util-linux there, which gives sudo a terminal"
        )
    if "none is configured" in output:
        return f"set ssh.become_password, or allow {login.user} `NOPASSWD: ALL` in the host's sudoers"
    if "incorrect password" in output or "try again" in output:
        return "check ssh.become_password: it is the password of the login, not of root"
    if re.search("Sorry, user|not allowed|not in the sudoers", output):
        return f"allow {login.user} to run every command as root: `{login.user} ALL=(ALL) ALL` in the host's sudoers"
    return f"check ssh.become_password, and the rules for {login.user} on the host (`sudo -l -U {login.user}`)"
