set -e
mode=$(stat -c %a /etc/zookeeper/conf/zoo.cfg); owner=$(stat -c %u:%g /etc/zookeeper/conf/zoo.cfg)
set -e
p=/etc/zookeeper/conf/zoo.cfg; d=/etc/zookeeper/conf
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
dGlja1RpbWU9MjAwMApkYXRhRGlyPS92YXIvbGliL3pvb2tlZXBlcgpzZXJ2ZXIuMT1hOjI4ODg6
Mzg4OAo=
_END_
s=$(sha256sum < "$t"); [ "${s%% *}" = d208f1a68852219a755a5da39038838633796d279b6109b6bf434163cba3d0e2 ] || { echo "the content was damaged on its way" >&2; exit 1; }
chown "$owner" "$t"
chmod "$mode" "$t"
if [ -L "$p" ]; then now=link
elif [ -f "$p" ]; then s=$(sha256sum < "$p"); now=${s%% *}
elif [ -e "$p" ]; then now=other
else now=absent
fi
[ "$now" = 6dfe833e1f860eef5c04322a10af895c93103059cd302f5e5f643c33f679d207 ] || { echo "$p was changed since it was read: review it, then run again" >&2; exit 1; }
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
mv -fT "$t" /etc/zookeeper/conf/zoo.cfg
