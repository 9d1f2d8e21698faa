"""What the repositories of yum offer. Asking changes nothing but yum's cache.

Sources: yum(8), yum.conf(5); runs of yum 3.4.3 (tests/payloads/yum-3.4.3).
"""

import re
from dataclasses import dataclass

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.fact import Fetched, SingleFact, Unknown
from runbook.hosts.facts.host import TIMED_OUT
from runbook.secrets import mask

SKIPPING = Sh("--setopt='*.skip_if_unavailable=1' --setopt=retries=1")
"""Otherwise one dead repository fails every command, and a silent one is waited for ten times."""
QUERY = sh(t"LC_ALL=C timeout 45 yum -q {SKIPPING} --setopt=timeout=10")


@dataclass(frozen=True)
class Offer:
    """The `version-release` of a package that yum would install. If it names none, `message` is its output.

    skipped: the enabled repositories that gave no packages, and so may have a newer version.
    """

    version: str
    message: str = ""
    skipped: tuple[str, ...] = ()


@dataclass(frozen=True)
class OfferedPackage(SingleFact[Offer]):
    """The newest version of a package that is not installed, by fresh metadata."""

    name: str

    program = "yum"
    # yum keeps metadata for 6 hours, and `list` ignores its age. `clean` names the enabled repositories, and `repolist`
    # those that have metadata. dnf's `clean` names none.
    script = sh(t"""\
LC_ALL=C timeout 45 yum clean expire-cache 2>/dev/null; echo "status $?"
{QUERY} list available "$1" 2>&1; echo "status $?"
{QUERY} repolist 2>/dev/null; echo "status $?\"""")
    seconds = 140

    def read(self, fetched: Fetched) -> Offer | Unknown:
        """Return the version that yum offers, with the repositories that it skipped; Unknown if yum failed."""
        cleaned, _, listed, status, usable, _, _ = re.split(r"(?m)^status (\d+)$", fetched.out)
        if int(status) in TIMED_OUT:
            return Unknown("yum list did not answer within 45 s")
        skipped = tuple(name for name in _parse_enabled_repositories(cleaned) if not _has_packages(name, usable))
        # yum breaks the row after a long name, and prints the epoch.
        if row := re.search(rf"(?:^|\s){re.escape(self.name)}\.\w+\s+(?:\d+:)?(\d\S*-\S+)", listed):
            return Offer(row[1], skipped=skipped)
        if "No matching Packages" in listed:
            return Offer("", mask(" ".join(listed.split())), skipped)
        return Fetched(int(status), err=" ".join(listed.split())).failure(self.program)


def _parse_enabled_repositories(cleaned: str) -> list[str]:
    _, heading, rest = cleaned.partition("Cleaning repos:")
    return " ".join(re.findall(r"(?m)^(?:Cleaning repos| *): (.*)$", heading + rest)).split()


def _has_packages(repository: str, repolist: str) -> bool:
    return re.search(rf"(?m)^[!*]*{re.escape(repository)}[/ ].* [1-9][0-9,+]*$", repolist) is not None
