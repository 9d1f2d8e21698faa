"""Ask yum for the newest version of a package, and install exactly one version.

Sources: yum(8), yum.conf(5), yum-versionlock(1); runs of yum 3.4.3 (tests/payloads/yum-3.4.3).
"""

from __future__ import annotations

import re

from runbook._util.shell_text import Sh, sh
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.yum import QUERY, SKIPPING, Offer, OfferedPackage
lazy from runbook.site.software import Software

_LITERAL = "--setopt=obsoletes=0"
"""Otherwise yum 3 installs the newest package that obsoletes the named one. That still replaces what it obsoletes."""

# yum keeps metadata for 6 hours. `skipped` decides as `OfferedPackage` does, for the report of a failure.
_REFRESH = sh(rt"""
enabled=$(LC_ALL=C timeout 45 yum clean expire-cache 2>/dev/null |
  sed -n '/^Cleaning repos:/,$ s/^\(Cleaning repos\| *\): //p')
skipped() {{
  [ -n "$enabled" ] || return 0
  usable=$({QUERY} repolist 2>/dev/null)
  for id in $enabled; do
    printf '%s\n' "$usable" | grep -q "^[!*]*${{id}}[/ ].* [1-9][0-9,+]*$" || echo "$1$id"
  done
}}
""")
"""Expires yum's metadata, and defines the sh function `skipped PREFIX`, which prints the repositories without any."""

# yum reports a hidden package like one that does not exist.
_HIDDEN = Sh(r"""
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
""")
"""Defines the sh function `hidden NAME SPEC`, which names the settings of yum that hide a package, and fails."""

_FAILED = Sh(r"""
before=$(rpm -qa)
failed() {
  echo "yum did not install $2 as planned"
  changes=$({ echo "$before" | sed 's/^./removed &/'; rpm -qa | sed 's/^/installed /'; } | sort -k 2 | uniq -u -f 1)
  echo "${changes:-no package was changed}"
  skipped 'this repository gave no packages: '
  echo "to see the versions that yum finds, run: yum --showduplicates list $1"
  hidden "$1" "$2"
} >&2
""")
"""Defines the sh function `failed NAME SPEC`, which reports what yum has done since, and fails."""


def newest(host: HostFacts, package: str, software: Software | None = None) -> Offer:
    """Return what the repositories, or `software` in their place, offer of a package. Raises FactUnknown."""
    if software is None:
        return host.need(OfferedPackage(package))
    if saved := software.package(package):
        return Offer(saved.version)
    return Offer("", software.lacks(package, None)[0])


def is_exact(version: str) -> bool:
    """Return whether a version is a `version-release`, without a glob, an epoch or an architecture."""
    is_plain = re.fullmatch(r"[\w.+~^]+-[\w.+~^]+", version) is not None
    return is_plain and not version.endswith((".x86_64", ".aarch64", ".i686", ".noarch"))


def install_exactly(package: str, version: str) -> Sh:
    """Return the sh text that installs this `version-release` of a package with its dependencies, or fails."""
    spec = f"{package}-{version}"
    yum, failed = sh(t"yum -y {_LITERAL} {SKIPPING}"), sh(t"failed {package} {spec}")
    # If a newer version is installed, `yum install` of yum 3 prints 'nothing to do' and succeeds.
    return sh(
        t"{_HIDDEN}{_REFRESH}{_FAILED}"
        t"has() {{ rpm -q --qf '%{{VERSION}}-%{{RELEASE}}\\n' {package} | grep -qxF {version}; }}\n"
        t"{MAIN}{yum} install {spec} || {failed}\n"
        t"has || {yum} downgrade {spec} || {failed}\n"
        t"has || {failed}\n"
    )


def install_any(package: str) -> Sh:
    """Return the sh text that installs the newest version of a package, or fails.

    No repository is skipped: it may have a newer version, and nothing would report that.
    """
    # Without a package of that name, `install` would take any that provides it.
    return sh(
        t"{_HIDDEN}{_REFRESH}{_FAILED}"
        t"yum -q list {package} >/dev/null || failed {package} {package}\n"
        t"{MAIN}yum -y {_LITERAL} install {package} || failed {package} {package}\n"
    )
