set -e
p=/etc/secret; d=/etc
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
aHVudGVyMjIK
_END_
s=$(sha256sum < "$t"); [ "${s%% *}" = 74f26b89307aa7d91081cedce29734f6dba8c2555c2787a8932fba420784b82b ] || { echo "the content was damaged on its way" >&2; exit 1; }
chown root:root "$t"
chmod 0600 "$t"
if [ -L "$p" ]; then now=link
elif [ -f "$p" ]; then s=$(sha256sum < "$p"); now=${s%% *}
elif [ -e "$p" ]; then now=other
else now=absent
fi
[ "$now" = absent ] || { echo "$p was changed since it was read: review it, then run again" >&2; exit 1; }
if selinuxenabled 2>/dev/null; then
  if [ -e "$p" ] && l=$(restorecon -n -v "$p" 2>/dev/null) && [ -z "$l" ]
  then chcon --reference="$p" "$t"
  else chcon "$(matchpathcon -n "$p")" "$t"
  fi 2>/dev/null || :
fi
dd if=/dev/null conv=notrunc,fsync status=none of="$t"
# the change:
mv -fT "$t" /etc/secret
