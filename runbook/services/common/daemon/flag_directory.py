"""Detection of flags that keep a daemon from starting: unknown flags, and flags that are set twice."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook._util.shell_text import quote
from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, FileTree, text_of
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.launch import Launch
from runbook.steps.files import put_away

RPM_LEFTOVERS = (".rpmnew", ".rpmsave", ".rpmorig")
_ASSIGNMENT = re.compile(r"(?m)^[ \t]*(?:export[ \t]+)?([A-Z][A-Z0-9_]*)=(.*)")


@dataclass(frozen=True)
class FlagDirectory(FactStep):
    """A directory in which each file is a flag. It must contain no file that would keep the daemon from starting.

    Files left by rpm (`.rpmnew`, …) are moved to the backup, because the runbook's own installation causes them. The
    step fails if a file or variable sets a flag that the program does not have, or if both set the same flag.
    """

    source: FlagSource
    known: frozenset[str] = frozenset()
    """All flags of the program; if empty, unknown flags are detected with its `--help`."""

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({self.source.directory})

    @property
    def label(self) -> str:
        return f"flags in {self.source.directory}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        directory = [FileTree(self.source.directory)] if self.source.directory else []
        return (*directory, *map(FileText, self.source.defaults))

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan to move rpm's leftovers to the backup. Raises StepFailed for an unknown or duplicate flag."""
        program = self.source.unit
        names = [file.path.removeprefix(f"{self.source.directory}/") for file in self.source.files_on(host)]
        leftovers = tuple(name for name in names if name.endswith(RPM_LEFTOVERS))
        files = [name for name in names if name not in leftovers]
        unknown = [name for name in files if self._is_unknown(host, name)]
        if unknown:
            paths = ", ".join(f"{self.source.directory}/{name}" for name in unknown)
            raise StepFailed(
                f"{paths}: not a flag of {program}, which treats every file there as a flag and would not start",
                f"move it elsewhere: mv {quote(f'{self.source.directory}/{unknown[0]}')} /root/",
            )
        for message, hint in self._find_wrong_variables(host, {self._find_flag_name(name): name for name in files}):
            raise StepFailed(message, hint)
        if not leftovers:
            return None
        diff = "".join(f"-{self.source.directory}/{name} (left by rpm; a backup is kept)\n" for name in leftovers)
        return Change("move leftovers of rpm to the backup", diff, actions=leftovers)

    def _find_flag_name(self, file: str) -> str:
        return self.source.switch(file[1:])[0] if file.startswith("?") else file

    def _is_unknown(self, host: HostFacts, name: str) -> bool:
        """Return whether the program is known to lack the flag of the file `name`. Managed flags are not looked up."""
        if self.known:
            return name.removeprefix("?") not in self.known
        flag = self._find_flag_name(name).removeprefix("no-")
        known = None if flag in self.source.own else self.source.switches(host, Launch(self.source.unit))
        return known is not None and flag not in known

    def _find_wrong_variables(self, host: HostFacts, files: Mapping[str, str]) -> Iterator[tuple[str, str]]:
        """Yield a message and a hint for each variable that keeps the program from starting."""
        source = self.source
        for default in source.defaults:
            for variable, value in _ASSIGNMENT.findall(text_of(host, default) or ""):
                if (option := source.flag_of(variable, value)) is None:
                    continue
                flag = source.switch(option)[0]
                place, remove = f"{variable} in {default}", f"remove {variable} from {default}"
                if self.known and option not in self.known:
                    yield f"{place}: not a flag of {source.unit}, which would not start", remove
                elif flag in files:
                    path = f"{self.source.directory}/{files[flag]}"
                    message = f"{path} and {place} both set --{flag}: {source.unit} would not start"
                    if flag in source.own and source.home(flag, None).origin == place:
                        yield message, f"remove {path}: the runbook sets {variable}"
                    else:
                        yield message, remove if flag in source.own else f"{remove}, or remove the file"

    def rewrites(self, change: Change) -> Sequence[str]:
        return ()  # a rollback must not bring back what keeps the daemon from starting

    def script(self, change: Change) -> str:
        return "set -e\n" + put_away(*(f"{self.source.directory}/{name}" for name in change.actions))
