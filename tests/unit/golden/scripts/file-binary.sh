set -e
p=/etc/motd; d=/etc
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
aGVsbG8K
_END_
s=$(sha256sum < "$t"); [ "${s%% *}" = 5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03 ] || { echo "the content was damaged on its way" >&2; exit 1; }
chown root:root "$t"
chmod 0644 "$t"
if [ -L "$p" ]; then now=link
elif [ -f "$p" ]; then s=$(sha256sum < "$p"); now=${s%% *}
elif [ -e "$p" ]; then now=other
else now=absent
fi
[ "$now" = 3a100994c4e38751871e6e8eef9adad2b20177fdeaf650daacdcd74f4c9421e3 ] || { echo "$p was changed since it was read: review it, then run again" >&2; exit 1; }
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
mv -fT "$t" /etc/motd
