"""The effective unit of a systemd service, and the permissions of its files.

`PackagedUnit` reports where the effective unit differs from the one in the package: drop-ins that the runbook did not
write, another unit file in its place, a mask, and files that were edited in place. `SafePaths` removes the write
permissions of group and others.

Sources: systemd.unit(5) of systemd 219 (search path, drop-ins, masking); systemctl(1), `show`; rpm(8), 'Verify
options'.
"""

import re
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase

from runbook._util.hashing import sha256
from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change, ChangePayload
from runbook.engine.diff import Differences, unified_diff
from runbook.engine.step import FactStateStep, FactStep, check_name, check_path
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, PathStatus, RealPath
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles, OwningPackage, PackageFiles
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.secrets import mask_arguments
from runbook.steps.installing import from_packages


class ReportOnlyStep(FactStep):
    """A step that reports drift and never removes it: all its changes are `kept`."""

    def script(self, change: Change) -> str:
        """Raise StepFailed. The engine never calls this: a `kept` change is only reported, not applied."""
        raise StepFailed(f"{self.label}: this step only reports drift, and has no script to apply")


# the unit

_PROGRAMS = ("/usr/", "/lib/", "/lib64/", "/bin/", "/sbin/", "/opt/")


@dataclass(frozen=True)
class UnitFile:
    """A file of a unit; `owned` if a package contains it."""

    path: str
    text: str
    owned: bool

    @classmethod
    def all_of(cls, host: HostFacts, paths: Iterable[str], packaged: Container[str] = ()) -> list[UnitFile]:
        """Return those of the files that exist, by their real paths, with secrets masked. Raises FactUnknown.

        rpm is not asked for the owner of the paths that are known to be `packaged`.
        """
        paths = list(paths)
        host.load(fact for path in paths for fact in (FileText(path), RealPath(path)))
        files = []
        for file in host.existing(map(FileText, paths)):
            path = host.need(RealPath(file.path))
            is_listed = path in packaged or (file.path in packaged and not file.is_link)
            owned = is_listed or from_packages(host, OwningPackage(path)) is not None
            files.append(cls(path, mask_arguments(file.text) if file.kind == "file" else "", owned))
        return files

    @property
    def added(self) -> str:
        """The diff of a file that should not exist."""
        return f"+{self.path}\n" + "".join(f"+  {line}\n" for line in self.text.splitlines())


@dataclass(frozen=True)
class PackagedUnit(ReportOnlyStep):
    """The unit of a service as shipped in its package, with no drop-ins except the runbook's.

    own: the paths of the drop-ins that the runbook writes.
    allowed: the file names of drop-ins and units that the parameters accept, such as `proxy.conf`.
    verify: also compare the package's programs and unit files with their state at installation (`rpm -V`).
    command: a regular expression. A unit file that was edited in place is accepted if its only command is an ExecStart
        that this expression matches, and it sets no environment or user.
    """

    unit: str
    package: str
    own: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()
    verify: bool = True
    command: str | None = None

    def __post_init__(self) -> None:
        for name in (self.unit, self.package):
            check_name(name, "a unit or package")

    @property
    def label(self) -> str:
        return f"unit of {self.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        verified = [ChangedFiles(self.package)] if self.verify else []
        return (Unit(self.unit), PackageFiles(self.package), *verified)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        is_unpackaged = from_packages(host, PackageFiles(self.package)) is None
        if is_unpackaged and (host.value(Unit(self.unit)) or NO_UNIT).fragment:
            return Change(f"not evaluated: no package {self.package} to compare it with", kept=True, is_evaluated=False)
        differences = self._find_drift_since_adoption(host)
        if not differences:
            return None
        return Change(
            f"{'; '.join(differences)}: the runbook leaves it as is", "".join(differences.values()), kept=True
        )

    def _find_drift_since_adoption(self, host: HostFacts) -> dict[str, str]:
        """Return the `differences` that `as_found` does not accept, and its entries that no longer hold.

        A file with an entry is compared even if it is allowed.
        """
        prefix, reported = f"{self.label}: ", self.differences(host)
        including_allowed = replace(self, allowed=()).differences(host)
        adopted = [name.removeprefix(prefix) for name in host.as_found.entries if name.startswith(prefix)]
        differences = {f"no longer as found: {text}": "" for text in adopted if text not in including_allowed}
        fragment = (host.value(Unit(self.unit)) or NO_UNIT).fragment
        for text, diff in including_allowed.items():
            content = diff
            if fragment and " shadows " in text:  # its diff would change with the package
                content = "".join(file.added for file in UnitFile.all_of(host, [fragment]))
            if content and host.as_found.accepts(prefix + text, f"checksum {sha256(content.encode())[:12]}"):
                continue
            if text in adopted:
                differences[f"edited since it was found: {text}"] = diff
            elif text in reported:
                differences[text] = diff
        return differences

    def differences(self, host: HostFacts) -> dict[str, str]:
        """Return the differences from the packaged unit, each with its diff. Raises FactUnknown."""
        paths = from_packages(host, PackageFiles(self.package))
        if paths is None:  # the step of the package reports that
            return {}
        unit = host.value(Unit(self.unit)) or NO_UNIT
        name = self.unit if "." in self.unit else f"{self.unit}.service"
        shipped = [path for path in paths if f"/systemd/system/{name}" in path and not path.endswith(".d")]
        drop_ins = [path for path in shipped if fnmatchcase(path, "*.d/*.conf")]
        fragments = [unit.fragment] if unit.fragment and unit.load != "masked" else []
        groups = (fragments, [path for path in shipped if path not in drop_ins], unit.drop_ins, drop_ins)
        host.load(fact for group in groups for path in group for fact in (FileText(path), RealPath(path)))
        fragment, packaged, in_use, packaged_drop_ins = (UnitFile.all_of(host, group, paths) for group in groups)

        differences = dict(self._compare_unit_file(fragment, next(iter(packaged), None)))
        if unit.load == "masked":
            undo = f"to undo: systemctl unmask {self.unit}"
            differences[f"{self.unit} is masked ({undo})"] = f"+{self.unit} -> /dev/null\n"
        differences |= self._compare_dropins(in_use, packaged_drop_ins)
        if self.verify:
            differences |= self._find_edited_files(host.need(ChangedFiles(self.package)), fragment)
        if unit.needs_reload:
            differences["systemd uses an older version of the unit (run `systemctl daemon-reload`)"] = ""
        return differences

    def _is_allowed(self, path: str) -> bool:
        return path.rpartition("/")[2] in self.allowed

    def _compare_unit_file(self, fragment: Sequence[UnitFile], packaged: UnitFile | None) -> Iterator[tuple[str, str]]:
        """Yield a description and a diff if the unit file in use comes from no package, and is not allowed."""
        for file in fragment:
            if file.owned or file.path == (packaged and packaged.path) or self._is_allowed(file.path):
                continue
            if packaged is None:
                yield f"{file.path} is the unit, and no package contains it", file.added
                continue
            diff = unified_diff(packaged.path, packaged.text.encode(), file.text.encode())
            yield f"{file.path} shadows {packaged.path}", diff or f"+{file.path} (same content)\n"

    def _compare_dropins(self, in_use: Sequence[UnitFile], packaged: Sequence[UnitFile]) -> Iterator[tuple[str, str]]:
        """Yield a description and a diff for each foreign drop-in, and each packaged one that is not in use."""
        dropins = {file.path: file for file in in_use}
        for path, file in dropins.items():
            if not file.owned and path not in self.own and not self._is_allowed(path):
                yield f"foreign drop-in {path}", file.added
        for file in packaged:
            if file.path not in dropins:
                yield f"the packaged drop-in {file.path} is disabled", f"-{file.path}\n"

    def _find_edited_files(
        self, changed: Iterable[ChangedFile], fragment: Sequence[UnitFile]
    ) -> Iterator[tuple[str, str]]:
        """Yield a description and a diff for each edited or removed program or unit file that is not accepted."""
        units = {file.path: file for file in fragment}
        for file in changed:
            flags, path = file.flags, file.path
            if file.kind or not path.startswith(_PROGRAMS):
                continue
            if path.endswith((".service", ".socket")) and self._is_allowed(path):
                continue
            unit = units.get(path)
            if not (flags == "missing" or set(flags) & set("5MDLUG")) or (
                unit is not None and self.command and _starts_only(unit.text, self.command)
            ):
                continue
            result = f"{'dpkg -V' if flags.startswith('??') else 'rpm -V'}: {flags}"  # dpkg compares only the content
            diff = f"-{path}: as in package {self.package}\n+{path}: {result}\n"
            if unit is not None and "5" in flags:
                diff += unit.added.partition("\n")[2]
            change = "was removed" if flags == "missing" else f"was changed after installation ({result})"
            yield f"{path} {change}", diff


def _starts_only(text: str, command: str) -> bool:
    """Return whether a unit has exactly one command, which matches `command`, and sets no environment or user."""
    starts = re.findall(r"(?m)^ExecStart=(.*)$", text)
    others = re.search(r"(?m)^(Exec(?!Start=)|Environment|PassEnvironment|User|Group|Sockets)\w*=", text)
    return len(starts) == 1 and re.fullmatch(command, starts[0].strip()) is not None and others is None


# permissions


@dataclass(frozen=True)
class SafePaths(FactStateStep):
    """A daemon's files and directories, which must be owned by root and writable only by their owner.

    Absent paths are ignored, and stricter modes are kept. `owners` are other users that are accepted as owners.
    """

    name: str
    paths: tuple[str, ...]
    owners: tuple[str, ...] = field(default=())

    def __post_init__(self) -> None:
        for path in self.paths:
            check_path(path)

    @property
    def label(self) -> str:
        return f"permissions of {self.name}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return [PathStatus(path) for path in self.paths]

    def _files(self, host: HostFacts) -> list[HostFile]:
        """Return the status of those `paths` that exist, without dangling links."""
        return [file for file in host.existing(map(PathStatus, self.paths)) if file.kind != "link"]

    def _owners(self, host: HostFacts) -> tuple[str, ...]:
        """Return the users besides root that may own the paths. Subclasses may read them from the host."""
        return self.owners

    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Return the current and the desired mode and owner of each existing path, respecting `as_found`."""
        differences, owners = {}, self._owners(host)
        for file in self._files(host):
            current = {"mode": f"{file.mode:o}", "owner": file.owner}
            safe = {"mode": f"{file.mode & ~0o022:o}", "owner": file.owner if file.owner in owners else "root"}
            if not file.mode & 0o004:  # no difference, but `adopt` records it: opening the path later is drift
                host.as_found.accepts(f"mode of {file.path}", current["mode"])
            for name, desired in host.as_found.attributes(file.path, current, safe).items():
                differences[f"{name} of {file.path}"] = (current[name], desired)
        return differences

    def change(self, differences: Differences) -> Change:
        attributes = {name: desired for name, (_, desired) in differences.items()}
        return replace(super().change(differences), payload=ChangePayload(attributes=attributes))

    def script(self, change: Change) -> str:
        lines = [Sh("set -e\n")]
        for action in change.actions:
            attribute, _, path = action.partition(" of ")
            value = change.payload.attributes.get(action)
            if attribute == "mode":
                lines.append(sh(t"chmod {value.zfill(5) if value else 'go-w'} {path}\n"))
            else:
                lines.append(sh(t"chown {value or 'root'} {path}\n"))
        return Sh("").join(lines)
