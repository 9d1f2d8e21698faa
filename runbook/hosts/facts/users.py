"""The users of a host, and the files to which they have access. Sources: getent(1); runuser(1); su(1); test(1)."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass

from runbook.hosts.facts.fact import Fetched, Missing, SingleFact
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.system import ReaderId

_NOT_FOUND = 2
"""The exit status of getent for a key that is in no database."""


@dataclass(frozen=True)
class UserName(SingleFact[str]):
    """The name of a user that is given by its name or id. Missing if there is no such user."""

    user: str

    program = "getent"
    script = 'exec getent passwd -- "$1"'
    statuses = (0, _NOT_FOUND)

    def read(self, fetched: Fetched) -> str | Missing:
        """Return the first field of the passwd entry; Missing if getent knows no such user."""
        if fetched.status == _NOT_FOUND and not fetched.err:
            return Missing()
        name, _, _, _, _, _, _ = fetched.out.split(":")
        return name


class HomeDirectory(UserName):
    """The home directory of a user. Missing if there is no such user."""

    def read(self, fetched: Fetched) -> str | Missing:
        """Return the sixth field of the passwd entry; Missing if getent knows no such user."""
        if isinstance(name := super().read(fetched), Missing):
            return name
        return posixpath.normpath(fetched.out.split(":")[5] or "/")


def reader_name(host: HostFacts) -> str:
    """Return the name of the user as whom facts are read and scripts run. Raises FactUnknown."""
    uid = host.need(ReaderId())
    if uid == 0:
        return "root"
    return host.value(UserName(str(uid))) or str(uid)


@dataclass(frozen=True)
class DeniedPaths(SingleFact[tuple[str, ...]]):
    """Those of `written` that a user may not write, and those of `readable` that it may not read.

    A path that does not exist is denied. With an empty `user`, it is the one as whom facts are read.
    """

    user: str
    written: tuple[str, ...]
    readable: tuple[str, ...] = ()

    program = "the file system for a user's access"
    script = """\
user=$1; shift
tests='while [ $# -gt 0 ]; do if test "$1" "$2"; then echo yes; else echo no; fi; shift 2; done; echo end'
cd / || exit
[ -n "$user" ] || exec sh -c "$tests" sh "$@"
command -v runuser >/dev/null || exec su -s /bin/sh -- "$user" -c "$tests" sh "$@"
exec runuser -u "$user" -- sh -c "$tests" sh "$@\""""

    @property
    def arguments(self) -> Sequence[str]:
        tests = [("-w", path) for path in self.written] + [("-r", path) for path in self.readable]
        return [self.user, *(word for test in tests for word in test)]

    def read(self, fetched: Fetched) -> tuple[str, ...]:
        """Return the paths whose test answered `no`, each once. Raises ValueError if an answer is missing."""
        *answers, end = fetched.out.split()
        if end != "end" or not {"yes", "no"}.issuperset(answers):
            raise ValueError(
                "the test of the user's access to the paths was cut, or printed other text than yes and no"
            )
        paths = zip((*self.written, *self.readable), answers, strict=True)
        return tuple(dict.fromkeys(path for path, answer in paths if answer == "no"))
