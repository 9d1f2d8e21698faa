
# shellcheck disable=SC3013 # bash and dash have -ef
in_container() {
  [ "/proc/$1/ns/pid" -ef /proc/self/ns/pid ] && [ "/proc/$1/root" -ef / ] && return 1
  [ -e "/proc/$1/ns/pid" ] && [ -e "/proc/$1/root" ]
}
host_processes() {
  for _file in $(grep -lzE -e "[${1%"${1#?}"}]${1#?}" /proc/[0-9]*/cmdline 2>/dev/null); do
    _file=${_file%/cmdline}
    in_container "${_file#/proc/}" || echo "${_file#/proc/}"
  done
}
ours() {
  { _words=$(exec tr '\0' ' ' < "/proc/$1/cmdline"); } 2>/dev/null || return 1
  case $_words in (*QuorumPeerMain*) ! in_container "$1";; (*) return 1;; esac
}
pid_of() {
  pid=$(cat /var/run/zookeeper_server.pid 2>/dev/null)
  case $pid in (''|*[!0-9]*) return 1;; esac
  ours "$pid" && echo "$pid"
}
running_user() {
  _pid=$(pid_of) && _uid=$(awk '$1 == "Uid:" { print $3 }' "/proc/$_pid/status") || return 1
  _entry=$(getent passwd "$_uid") || _entry=$_uid
  echo "${_entry%%:*}"
}
as_user() {
  _user=$1; shift
  if [ "$_user" = "$(id -un)" ]; then "$@"
  elif command -v runuser >/dev/null; then runuser -u "$_user" -- "$@"
  else su -s /bin/sh -- "$_user" -c 'exec "$@"' sh "$@"; fi
}
await() {
  n=0
  while [ $n -lt 150 ]; do "$@" && return 0; sleep 0.2; n=$((n+1)); done
  return 1
}
steady() {
  was=$("$@") || return 1
  for _ in 1 2 3 4; do sleep 0.5; [ "$("$@")" = "$was" ] || return 1; done
}
user=$(running_user || id -un)
(cd / && as_user "$user" true) || exit 1
_loaded=$(echo "format 1, from $(date +%s.%N)"
  find -L /etc/zookeeper/conf/zoo.cfg -maxdepth 1 -type f -size -16M -exec sha256sum {} + 2>/dev/null) || :
# the change:
( cd / 2>/dev/null || cd /; as_user "$user" env LC_ALL=en_US.UTF-8 /usr/hdp/zookeeper/bin/zkServer.sh start 'a b' ) || exit 1
failed() {
  echo zookeeper "$1" >&2
  pid=$(cat /var/run/zookeeper_server.pid 2>/dev/null)
  if [ -n "$pid" ] && [ -r "/proc/$pid/cmdline" ] && ! ours "$pid"; then
    other=$(tr '\0' '\n' < "/proc/$pid/cmdline" | head -n 1)
    echo /var/run/zookeeper_server.pid names process "$pid", which is another program: "$other" >&2
  fi
  exit 1
}
await pid_of > /dev/null || failed "did not start within 30 s"
steady pid_of || failed "ended as soon as it had started: read its log"
(umask 077; mkdir -p /var/lib/runbook/loaded && printf '%s\n' "$_loaded" > /var/lib/runbook/loaded/zookeeper) 2>/dev/null || :
