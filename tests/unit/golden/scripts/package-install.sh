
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

enabled=$(LC_ALL=C timeout 45 yum clean expire-cache 2>/dev/null |
  sed -n '/^Cleaning repos:/,$ s/^\(Cleaning repos\| *\): //p')
skipped() {
  [ -n "$enabled" ] || return 0
  usable=$(LC_ALL=C timeout 45 yum -q --setopt='*.skip_if_unavailable=1' --setopt=retries=1 --setopt=timeout=10 repolist 2>/dev/null)
  for id in $enabled; do
    printf '%s\n' "$usable" | grep -q "^[!*]*${id}[/ ].* [1-9][0-9,+]*$" || echo "$1$id"
  done
}

before=$(rpm -qa)
failed() {
  echo "yum did not install $2 as planned"
  changes=$({ echo "$before" | sed 's/^./removed &/'; rpm -qa | sed 's/^/installed /'; } | sort -k 2 | uniq -u -f 1)
  echo "${changes:-no package was changed}"
  skipped 'this repository gave no packages: '
  echo "to see the versions that yum finds, run: yum --showduplicates list $1"
  hidden "$1" "$2"
} >&2
yum -q list runbook-rehearsal >/dev/null || failed runbook-rehearsal runbook-rehearsal
# the change:
yum -y --setopt=obsoletes=0 install runbook-rehearsal || failed runbook-rehearsal runbook-rehearsal
