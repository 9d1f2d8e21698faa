"""Packages from yum repositories, and from RPM files."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from runbook.errors import StepFailed
from runbook.remote.diff import Differences, before_after
from runbook.remote.queries import Queries, Query
from runbook.remote.shell import facts, quote
from runbook.remote.step import ANYTHING, Change, StateStep, Upload, artifact_path, check_name
from runbook.steps.daemons import DaemonStep, roles_of_package
from runbook.steps.saved import install_script, presence_probe, to_install, with_files

if TYPE_CHECKING:
    from runbook.site import Role, Site
    from runbook.site.software import SavedPackage, Software

_NONE = "not installed"

VERSION = Query("exec rpm -q --qf '%{VERSION}-%{RELEASE}  %{NAME}\\n' \"$@\"")
"""The `version-release` of installed packages. Source: rpm(8), 'Query options'."""

# rpm prints a line for each installed version; the last one counts.
_PROBE = """\
v=${{{version}-$(rpm -q --qf '%{{VERSION}}-%{{RELEASE}}\\n' {package} 2>/dev/null)}} || v=
v=${{v##*[[:space:]]}}; echo "installed=$v"
"""


# yum reports a hidden package like one that does not exist. Sources: yum.conf(5), yum-versionlock(1).
_HIDDEN = r"""
hidden() {
  for f in /etc/yum.conf /etc/yum.repos.d/*.repo; do
    [ -f "$f" ] || continue
    awk '/^[ \t]*[#;]/ { next }
      /^[^ \t]/ { listed = sub(/^exclude(pkgs)?[ \t]*[=:]/, "") }
      listed { gsub(/,/, " "); for (i = 1; i <= NF; i++) print NR, $i }' "$f" |
    while read -r n pattern; do
      for word in "$1" "$2" "$1.$(uname -m)"; do
        # shellcheck disable=SC2254 # an exclusion is a glob
        case $word in ($pattern) echo "$f line $n excludes $pattern: remove it there to install $2"; break;; esac
      done
    done
  done
  for f in /etc/yum/pluginconf.d/versionlock.list /etc/dnf/plugins/versionlock.list; do
    [ -f "$f" ] || continue
    while read -r lock || [ -n "$lock" ]; do
      entry=${lock#!}
      case ${entry#[0-9]*:} in
        ("$1"-[0-9]*) echo "$f has the version lock $lock: to lift it, run yum versionlock delete '$lock'";;
      esac
    done < "$f"
    break
  done
  exit 1
} >&2
"""
"""Defines the sh function `hidden NAME SPEC`, which names the settings of yum that hide a package, and fails."""


def _installed(package: str) -> str:
    return _PROBE.format(version=VERSION.variable(package), package=quote(package))


@dataclass(frozen=True)
class Package(StateStep, DaemonStep):
    """A package from the yum repositories of the host, in any version or in exactly `version` (`version-release`).

    With `software` (`Site.saved_software`), it and its dependencies come from there, and no repository is used.
    """

    name: str
    version: str | None = None
    software: Software | None = field(default=None, kw_only=True, repr=False)

    def __post_init__(self) -> None:
        for word in (self.name, self.version or "any"):
            check_name(word, "a package or version")

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({ANYTHING})

    @property
    def label(self) -> str:
        return f"package {self.name}"

    @property
    def queries(self) -> Queries:
        return ((VERSION, self.name),)

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        return () if self.has_guards else roles_of_package(site, self.name)

    def probe(self) -> str:
        if self.software and self.saved:
            return _installed(self.name) + presence_probe(self.software, [self.saved, *self._dependencies])
        return _installed(self.name)

    @property
    def saved(self) -> SavedPackage | None:
        """The package in `software`, if it is there."""
        return self.software.package(self.name, self.version) if self.software else None

    @property
    def _dependencies(self) -> tuple[SavedPackage, ...]:
        return self.software.packages(self.saved.needs) if self.software and self.saved else ()

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        change = super().plan(state, pending)
        if change is None or self.software is None:
            return change
        if (saved := self.saved) is None:
            raise StepFailed(*self.software.lacks(self.name, self.version))
        return with_files(change, self.software, [saved, *to_install(self._dependencies, state, saved.version)], state)

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        installed = facts(state)["installed"]
        return {self.name: (installed or _NONE, self.version or installed or "any version")}

    def summary(self, differences: Differences) -> str:
        current, desired = differences[self.name]
        return f"install {self.name}" if current == _NONE else f"replace {current} by {desired}"

    def script(self, change: Change) -> str:
        if self.software:
            return install_script(change)
        name = quote(self.name)
        if self.version is None:
            return f"{_HIDDEN}yum -y -q install {name} || hidden {name} {name}\n"
        spec = quote(f"{self.name}-{self.version}")
        # If a newer version is installed, `yum install` of yum 3 prints 'nothing to do' and succeeds.
        return (
            f"{_HIDDEN}set -e\nyum -y -q install {spec} || hidden {name} {spec}\n"
            f"has() {{ rpm -q --qf '%{{VERSION}}-%{{RELEASE}}\\n' {name} | grep -qxF {quote(self.version)}; }}\n"
            f"has || yum -y -q downgrade {spec} || hidden {name} {spec}\n"
            f"has || {{ echo yum did not install {spec} >&2; hidden {name} {spec}; }}\n"
        )


@dataclass(frozen=True)
class Rpm(DaemonStep):
    """A package from a local RPM file, for hosts without a repository (4.1): uploaded and installed by `rpm`.

    `version` is `version-release`, as `rpm -q` prints it. `sha256` is the hash of `file`.
    """

    package: str
    version: str
    file: Path
    sha256: str

    def __post_init__(self) -> None:
        for word in (self.package, self.version):
            check_name(word, "a package or version")
        if not re.fullmatch("[0-9a-f]{64}", self.sha256):
            raise ValueError(f"{self.sha256!r} is not a SHA-256 in lower-case hex")

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({ANYTHING})

    @property
    def label(self) -> str:
        return f"rpm {self.package}"

    @property
    def _remote(self) -> str:
        return artifact_path(self.sha256, self.file.name)

    @property
    def queries(self) -> Queries:
        return ((VERSION, self.package),)

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        return () if self.has_guards else roles_of_package(site, self.package)

    def probe(self) -> str:
        remote = quote(self._remote)
        return _installed(self.package) + (
            f'if [ -z "$v" ] || [ "$v" != {quote(self.version)} ]; then\n'
            f"  s=$(sha256sum 2>/dev/null < {remote}) || s=\n"
            f'  if [ "${{s%% *}}" = {self.sha256} ]; then echo staged=yes; else echo staged=no; fi\nfi\n'
        )

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        present = facts(state)
        installed = present["installed"]
        if installed == self.version:
            return None
        uploads = () if present["staged"] == "yes" else (Upload(self.file, self.sha256, self._remote),)
        summary = f"{'upload and ' if uploads else ''}install {self.file.name}"
        diff = before_after({self.package: (installed or _NONE, self.version)})
        return Change(summary, diff, actions=("replace" if installed else "install",), uploads=uploads)

    def script(self, change: Change) -> str:
        return f"rpm {self._options(change)} {quote(self._remote)}\n"

    def _options(self, change: Change) -> str:
        return "-Uvh --oldpackage" if "replace" in change.actions else "-ivh"
