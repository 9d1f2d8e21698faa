"""Scripts and parsers that answer the facts of `packages.py` with dpkg, and detect a host's package manager.

Sources: dpkg-query(1), dpkg(1); answers of dpkg 1.21 (tests/payloads/dpkg-1.21/).
"""

import re

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.fact import FactUnknown, Fetched, Missing, Unknown

CHOOSE_MANAGER = Sh("""\
manager=none
! command -v dpkg-query >/dev/null || manager=dpkg
if rpm=$(command -v rpm); then
  if [ $manager = none ] || command -v yum >/dev/null || ! dpkg-query -S "$rpm" >/dev/null 2>&1; then manager=rpm; fi
fi
""")
"""Sets `manager` to rpm, dpkg or none. Debian offers rpm as a mere tool, which calls every package "not installed"."""

# Without its database dpkg knows no package, and reports no error. So each answer begins with the state of dpkg itself.
_BEGIN = Sh("""\
if [ $manager = none ]; then echo 'the host has neither rpm nor dpkg' >&2; exit 127; fi
if [ $manager = dpkg ]; then
  export LC_ALL=C; echo 'manager dpkg'; dpkg-query -W -f '${Status}\\n' dpkg || exit
""")

INSTALLED = """\
  dpkg-query -W -f 'package ${Package} ${Status} ${Version}\\n' "$@"; status=$?
  cd "${DPKG_ADMINDIR:-/var/lib/dpkg}/info" || exit 2
  for name; do stat -c 'time %Y %n' "$name.list" "$name":*.list 2>/dev/null; done; exit $status"""

# With a merged /usr, a package lists only one of a file's two names.
OWNER = """\
  other=/usr$1; case $1 in (/usr/*) other=${1#/usr};; esac
  if [ "$(readlink -m "$other")" = "$(readlink -m "$1")" ]; then exec dpkg-query -S "$1" "$other"; fi
  exec dpkg-query -S "$1\""""

_STATE = Sh("""  dpkg-query -W -f 'package ${Package} ${Status} ${Version}\\n' "$1" || exit\n""")
FILES = sh(t'{_STATE}  exec dpkg-query -L "$1"')
CHANGES = sh(t'{_STATE}  dpkg --verify "$1"; echo "verified $?"; exit')

DOCUMENTS = ("/usr/share/doc/", "/usr/share/man/", "/usr/share/info/", "/usr/share/locale/", "/usr/share/lintian/")
"""dpkg does not mark documentation. Small systems leave it out (`path-exclude`), and `--verify` then misses it."""

_ABSENT = ("not-installed", "config-files")
"""The states of a package whose programs are not on the disk. In `half-installed`, some may be."""


def either(dpkg: str, rpm: str) -> Sh:
    """Return a script that runs the sh text `dpkg` on a host that dpkg manages, and the text `rpm` on others.

    The text `dpkg` must end with an exit.
    """
    return sh(t"{CHOOSE_MANAGER}{_BEGIN}{Sh(dpkg)}\nfi\n{Sh(rpm)}")


def has_answered(fetched: Fetched) -> bool:
    """Return whether the output is that of dpkg."""
    return fetched.out.startswith("manager dpkg\n")


def _build_unknown(cause: str) -> Unknown:
    return Unknown(cause, FactUnknown("dpkg", cause))


def _describe_failure(fetched: Fetched) -> Unknown:
    return _build_unknown(fetched.failure("dpkg").cause.strip())


def _find_database_error(fetched: Fetched) -> Unknown | None:
    """Return `Unknown` if dpkg or its database is broken, so that its answers prove nothing; otherwise None."""
    if "no packages found matching dpkg\n" in fetched.err:
        return _build_unknown("its database does not list dpkg itself")
    if fetched.status > 1 or not re.match(r"manager dpkg\n\w+ \w+ [a-z-]+\n", fetched.out):
        return _describe_failure(fetched)
    return None


def version(name: str, fetched: Fetched) -> str | Missing | Unknown:
    """Return the version of a package without its epoch. One that was removed but not purged is missing."""
    if (breakage := _find_database_error(fetched)) is not None:
        return breakage
    rows = re.findall(rf"(?m)^package {re.escape(name)} \w+ \w+ ([a-z-]+) (?:\d+:)?(\S*)$", fetched.out)
    for state, number in rows:  # one for each architecture
        if state == "half-installed":
            return _build_unknown(f"{name} is half-installed: its installation or removal was interrupted")
        if state not in _ABSENT:
            return str(number)
    if rows or f"no packages found matching {name}\n" in fetched.err:
        return Missing()
    return _describe_failure(fetched)


def installation_time(name: str, fetched: Fetched) -> int:
    """Return when dpkg last wrote the list of a package's files, in seconds since 1970; 0 if there is none."""
    return max(map(int, re.findall(rf"(?m)^time (\d+) {re.escape(name)}(?::\w+)?\.list$", fetched.out)), default=0)


def owner(path: str, fetched: Fetched) -> str | Missing | Unknown:
    """Return the package whose file lies at a path. Of a diverted path, that is the package that diverted it."""
    if (breakage := _find_database_error(fetched)) is not None:
        return breakage
    names = rf"(?:/usr)?{re.escape(path.removeprefix('/usr'))}"
    lists = re.findall(rf"(?m)^([^\s,]+(?:, [^\s,]+)*): {names}$", fetched.out)
    owners = [name.partition(":")[0] for listed in lists for name in listed.split(", ")]
    diversion = re.search(rf"(?m)^(?:diversion by (\S+)|local diversion) (?:from|to): {names}$", fetched.out)
    if diversion:
        return diversion[1] if diversion[1] in owners else Missing()
    if owners:
        return str(owners[0])
    if f"no path found matching pattern {path}\n" in fetched.err:
        return Missing()
    return _describe_failure(fetched)


def files(name: str, fetched: Fetched) -> tuple[str, ...] | Missing | Unknown:
    """Return the paths of a package's files. A diverted file has the path at which it lies."""
    if not isinstance(state := version(name, fetched), str):
        return state
    rows = re.findall(r"(?m)^(/.*)$(?:\n(?:locally diverted|diverted by \S+) to: (.*)$)?", fetched.out)
    if fetched.status or not (rows or "does not contain any files" in fetched.out):
        return _describe_failure(fetched)
    return tuple(diverted or path for path, diverted in rows if path != "/.")
