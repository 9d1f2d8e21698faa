set -e
p=/etc/large; d=/etc
[ -d "$d" ] || { echo "directory $d does not exist" >&2; exit 1; }
base=/var/lib/runbook/staging
mkdir -p -m 700 "$base"
mount=$(stat -c %m "$d")
[ "$(stat -c %m "$base")" = "$mount" ] || base=${mount%/}
stage=$(mktemp -d "$base/.runbook.XXXXXX")
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' HUP INT TERM
t=$stage/new
base64 -d > "$t" <<'_END_'
c2hvcnQK
_END_
s=$(sha256sum < "$t"); [ "${s%% *}" = c962fa1be311981f0f965857e89b000707f9cea07a069d073461308f3019200f ] || { echo "the content was damaged on its way" >&2; exit 1; }
chown root:root "$t"
chmod 0644 "$t"
if [ -L "$p" ]; then now=link
elif [ -f "$p" ]; then s=$(sha256sum < "$p"); now=${s%% *}
elif [ -e "$p" ]; then now=other
else now=absent
fi
[ "$now" = 0263829989b6fd954f72baaf2fc64bc2e2f01d692d4de72986ea808f6e99813f ] || { echo "$p was changed since it was read: review it, then run again" >&2; exit 1; }
b="$RUNBOOK_BACKUP"
if [ -e "$p" ] && ! [ -e "$b$p" ]; then
  mkdir -p -m 700 /var/lib/runbook/backup "$b"; mkdir -p "$b$d"; cp -p "$p" "$b/.part"
  dd if=/dev/null conv=notrunc,fsync status=none of="$b/.part"; mv -f "$b/.part" "$b$p"
fi
if selinuxenabled 2>/dev/null; then
  if [ -e "$p" ] && l=$(restorecon -n -v "$p" 2>/dev/null) && [ -z "$l" ]
  then chcon --reference="$p" "$t"
  else chcon "$(matchpathcon -n "$p")" "$t"
  fi 2>/dev/null || :
fi
dd if=/dev/null conv=notrunc,fsync status=none of="$t"
# the change:
mv -fT "$t" /etc/large
