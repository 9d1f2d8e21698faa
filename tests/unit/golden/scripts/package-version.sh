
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
set -e
yum -y -q install mesos-0.28.0-2.0.16.centos701406 || hidden mesos mesos-0.28.0-2.0.16.centos701406
has() { rpm -q --qf '%{VERSION}-%{RELEASE}\n' mesos | grep -qxF 0.28.0-2.0.16.centos701406; }
has || yum -y -q downgrade mesos-0.28.0-2.0.16.centos701406 || hidden mesos mesos-0.28.0-2.0.16.centos701406
has || { echo yum did not install mesos-0.28.0-2.0.16.centos701406 >&2; hidden mesos mesos-0.28.0-2.0.16.centos701406; }
