"""Run all sources of a host at the same time in one script, and read their output.

Every source has a time-out, and only the last bytes of its output are kept. They are stored in a directory in memory,
because the disk of the host may be full, and removed at the end.
"""

import base64
import gzip
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from runbook._util.shell_text import Sh, sh
from runbook._util.wording import first
from runbook.engine.probes import timed
from runbook.operations.collect.sources import HostSource
from runbook.views.findings import Finding, Severity

TIMED_OUT = (124, 137)
"""Exit statuses of `timeout`: the source was terminated, or killed because it ignored SIGTERM."""
TRANSFER = 60.0
"""Seconds for starting the script and sending its output, in addition to the time-out of the sources."""

# A bash before 5.1 stores here-documents in TMPDIR. A source that reads from a dead disk cannot be killed: the loop at
# the end leaves it behind.
_BEGIN = r"""
dir=
for d in /dev/shm /run /tmp; do dir=$(mktemp -d "$d/runbook.XXXXXXXX" 2>/dev/null) && break; done
[ -n "$dir" ] || { echo "no directory for temporary files in /dev/shm, /run or /tmp" >&2; exit 1; }
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT PIPE TERM
export TMPDIR="$dir"
collect() {
  {
    timeout -k 2 "$seconds" sh -s 2>&1
    echo $? >"$dir/$1.status"
  } | dd bs=65536 2>"$dir/$1.bytes" | tail -c "$most" >"$dir/$1.out"
  : >"$dir/$1.done"
}
echo "zone=$(date +%z)"
"""
_PERIOD = """\
begin=$(date -d "@$since" +%m%d%H:%M:%S); export begin
end=$(date -d "@$until" +%m%d%H:%M:%S); export end
"""
_END = r"""
n=0
until [ "$(ls "$dir" | grep -c '\.done$')" -ge "$count" ] || [ "$n" -ge $((seconds * 5 + 25)) ]; do
  sleep 0.2; n=$((n + 1))
done
for f in "$dir"/*.out; do
  name=${f##*/}; name=${name%.out}
  status=124; [ -e "$dir/$name.done" ] && status=$(cat "$dir/$name.status")
  echo "source=$name $status $(awk 'END { print $1 + 0 }' "$dir/$name.bytes")"
  gzip -c <"$f" | base64 -w 60000
done
"""


def _start_source(source: HostSource) -> Sh:
    """Return the sh text that runs a source in the background."""
    text = Sh(source.text.strip("\n"))
    # `limited COMMAND` gives a command half of its source's time. If that runs out, the source counts as timed out.
    return sh(t"""\
collect {source.name} >/dev/null 2>&1 <<'_SOURCE_' &
limited() {{
  timeout -k 1 "$(((seconds + 1) / 2))" "$@"
  case $? in (124|137) late=124; echo "ended by its time limit: $*" >&2;; esac
}}
{{
{text}
}} </dev/null
exit "${{late:-$?}}"
_SOURCE_
""")


def script(sources: Iterable[HostSource], variables: Mapping[str, object], seconds: int, most: int) -> str:
    """Return the sh text that runs `sources` at the same time and prints what each of them printed.

    `variables` are exported to the sources. `seconds` is the time-out, and `most` the number of bytes that are kept of
    each source.
    """
    sources = tuple(sources)
    settings = {**variables, "seconds": seconds, "most": most, "count": len(sources)}
    exported = Sh("").join(sh(t"export {name}={value}\n") for name, value in settings.items())
    started = Sh("").join(map(_start_source, sources))
    return timed(exported + _PERIOD + _BEGIN + started + _END)


@dataclass(frozen=True)
class SourceOutput:
    """What a source printed. `cut`: how many bytes at the beginning were left out. `status`: its exit status."""

    name: str
    text: str
    cut: int
    status: int

    @property
    def timed_out(self) -> bool:
        """Whether the source was ended because it took too long."""
        return self.status in TIMED_OUT

    @classmethod
    def read(cls, header: str, data: str) -> SourceOutput:
        """Read one source in the output of `script`. Incomplete lines are dropped, because masking needs whole ones."""
        name, status, printed = header.split(" ")
        content = gzip.decompress(base64.b64decode(data))
        cut = max(0, int(printed) - len(content))
        if cut:
            rest = content.partition(b"\n")[2]
            cut, content = cut + len(content) - len(rest), rest
        if int(status) in TIMED_OUT and not content.endswith(b"\n"):
            content = content[: content.rfind(b"\n") + 1]
        return cls(name, content.decode("utf-8", "replace"), cut, int(status))


def report_late(host: str, sources: Iterable[SourceOutput]) -> Iterator[Finding]:
    if late := [source.name for source in sources if source.timed_out]:
        hint = "a hanging program may be the cause of the outage; increase source_seconds if the host is only slow"
        yield Finding(host, "some sources did not end in time", first(late, 5), hint, Severity.WARNING)


def outputs(stdout: str) -> Iterator[SourceOutput]:
    """Yield the output of each source that printed anything, from the output of `script`."""
    for header, data in re.findall(r"^source=(.+)\n((?:[A-Za-z0-9+/=]+\n)*)", stdout, re.MULTILINE):
        output = SourceOutput.read(header, data)
        if output.text.strip() or output.cut or output.timed_out:
            yield output
