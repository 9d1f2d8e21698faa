"""Detection of flags that keep a daemon from starting: unknown flags, and flags that are set twice."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change, Step
from runbook.remote.probes import values
from runbook.remote.ssh.shell import quote
from runbook.services.common.daemon.flags import FlagSource, flag_of_file
from runbook.steps.files import put_away

RPM_LEFTOVERS = (".rpmnew", ".rpmsave", ".rpmorig")


@dataclass(frozen=True)
class FlagDirectory(Step):
    """A directory in which each file is a flag. It must contain no file that would keep the daemon from starting.

    Files left by rpm (`.rpmnew`, …) are moved to the backup, because the runbook's own installation causes them. The
    step fails if a file or variable sets a flag that the program does not have, or if both set the same flag.
    """

    source: FlagSource
    known: frozenset[str] = frozenset()
    """All flags of the program; if empty, unknown flags are detected with its `--help`."""
    written: frozenset[str] = frozenset()
    """Flags whose files the runbook writes: no variable may set them, even before the files exist."""

    @property
    def directory(self) -> str:
        """The directory of flags."""
        return self.source.directory

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({self.directory})

    @property
    def label(self) -> str:
        return f"flags in {self.directory}"

    def probe(self) -> str:
        leftovers = "|".join(f"*{suffix}" for suffix in RPM_LEFTOVERS)
        own = "|".join(sorted(self.source.own))
        ask = "" if self.known else _ASK.format(program=quote(self.source.unit), leftovers=leftovers, own=own)
        return _PROBE.format(
            directory=quote(self.directory),
            depth="" if self.source.separate else "-maxdepth 1 ",
            ask=ask,
            defaults=" ".join(map(quote, self.source.defaults)),
            value="" if self.source.separate else ".",  # mesos-init-wrapper ignores empty variables
        )

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        names, program = values(state, "file"), self.source.unit
        leftovers = tuple(name for name in names if name.endswith(RPM_LEFTOVERS))
        files = [name for name in names if name not in leftovers]
        unknown = values(state, "unknown") or [
            name for name in files if self.known and name.removeprefix("?") not in self.known
        ]
        if unknown:
            paths = ", ".join(f"{self.directory}/{name}" for name in unknown)
            raise StepFailed(
                f"{paths}: not a flag of {program}, which treats every file there as a flag and would not start",
                f"move it elsewhere: mv {quote(f'{self.directory}/{unknown[0]}')} /root/",
            )
        for message, hint in self._wrong_variables(state, {flag_of_file(name): name for name in files}):
            raise StepFailed(message, hint)
        if not leftovers:
            return None
        diff = "".join(f"-{self.directory}/{name} (left by rpm; a backup is kept)\n" for name in leftovers)
        return Change("move leftovers of rpm to the backup", diff, actions=leftovers)

    def _wrong_variables(self, state: str, files: Mapping[str, str]) -> Iterator[tuple[str, str]]:
        """Yield a message and a hint for each variable that keeps the program from starting."""
        for line in values(state, "variable"):
            variable, default = line.split(" ", 1)
            flag = self.source.flag_of(variable)
            place, remove = f"{variable} in {default}", f"remove {variable} from {default}"
            if flag is None:
                continue
            if self.known and flag not in self.known:
                yield f"{place}: not a flag of {self.source.unit}, which would not start", remove
            elif flag in files or flag in self.written:
                path = f"{self.directory}/{files.get(flag, flag)}"
                message = f"{path} and {place} both set --{flag}: {self.source.unit} would not start"
                if f"{default}:{variable}" in self.source.own_variables:
                    yield message, f"remove {path}: the runbook sets {variable}"
                else:
                    yield message, remove if flag in self.source.own else f"{remove}, or remove the file"

    def script(self, change: Change) -> str:
        return f"set -e\n{put_away(*(f'{self.directory}/{name}' for name in change.actions))}"


_PROBE = """\
d={directory}
if [ -d "$d" ]; then
  find "$d" {depth}-type f ! -name '.*' | sort | while IFS= read -r f; do
    name=${{f#"$d"/}}
    printf 'file=%s\\n' "$name"
{ask}  done
fi
for f in {defaults}; do
  [ -f "$f" ] || continue
  sed -n 's/^[[:space:]]*\\(export[[:space:]]\\{{1,\\}}\\)\\{{0,1\\}}\\([A-Z][A-Z0-9_]*\\)={value}.*/\\2/p' "$f" |
    while read -r name; do echo "variable=$name $f"; done
done
"""
# `--help` runs at most once, and only if there are flags that the runbook does not write.
_ASK = """\
    flag=${{name#[?]}}; flag=${{flag#no-}}
    case $name in ({leftovers}) continue;; esac
    case $flag in ({own}) continue;; esac
    command -v {program} >/dev/null 2>&1 || continue
    usage=${{usage-$({program} --help 2>&1 </dev/null)}}
    printf '%s\\n' "$usage" | grep -qF -e "--$flag=" -e "--[no-]$flag " || printf 'unknown=%s\\n' "$name"
"""
