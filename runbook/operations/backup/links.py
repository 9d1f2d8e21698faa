"""Find the files to which a host's configuration refers: the targets of its symbolic links, and paths that it names."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from runbook._util.wording import size
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.disks import QuickUsage
from runbook.hosts.facts.fact import FactUnknown
from runbook.hosts.facts.files import PathStatus, RealPath
from runbook.hosts.facts.packages import OwningPackage
from runbook.hosts.facts.paths import HostFile
from runbook.places.files import is_log
from runbook.site import Site
from runbook.steps.installing import from_packages

LARGEST_TARGET = 16 << 20
"""Bytes up to which the target of a link counts as configuration. A link may also lead to logs or data."""
DEEPEST = 3
"""How many links are followed in a row, each in the target of the one before."""
_OF_KERNEL = ("/dev", "/proc", "/sys")
_VOLATILE = (*_OF_KERNEL, "/run", "/var/run", "/var/lock", "/var/log")
_WORK_DIRECTORIES = ("mesos.master.work_dir", "mesos.slave.work_dir", "zookeeper.data_dir")
_OF_SYSTEM = re.compile(r"/(s?bin|lib(64)?|usr(?!/local/))/")
_PATH = re.compile(rb"(?:(?<=file://)|(?<![\w/.$}-]))/[\w.@+-]+(?:/[\w.@+-]+)+")


def is_below(path: PurePosixPath, roots: Iterable[str]) -> bool:
    """Return whether a path is one of `roots`, or lies in one."""
    return any(path.is_relative_to(root) for root in roots)


def list_data_directories(site: Site) -> list[str]:
    """Return the directories in which the cluster's servers keep their state."""
    directories = [directory for name in _WORK_DIRECTORIES for directory in site.values_in_use(name)]
    return [*directories, site.registry.data_dir, *filter(None, [site.mysql.volume])]


@dataclass
class LinkTargets:
    """Where the links in the configuration of one host lead.

    data: the directories that are no configuration, whichever link leads there.
    targets: the real path of each link that is followed, whether or not something is there.
    unsaved: why the target of a link is not in the archive, by the link.
    missing_directories: the parents of targets that are missing too.
    private: the targets that a directory above them hides from other users.
    """

    data: Sequence[str] = ()
    targets: dict[str, str] = field(default_factory=dict)
    unsaved: dict[str, str] = field(default_factory=dict)
    missing_directories: set[str] = field(default_factory=set)
    private: set[str] = field(default_factory=set)
    _seen: set[PurePosixPath] = field(default_factory=set)

    @property
    def saved(self) -> dict[str, str]:
        """The links and targets that are saved in the archive."""
        return {link: target for link, target in self.targets.items() if link not in self.unsaved}

    def add(self, host: HostFacts, links: Iterable[PurePosixPath], roots: Collection[str]) -> bool:
        """Resolve and record the links that are new. Return whether the archive needs further paths.

        `roots` are the paths that are always saved. Raises FactUnknown, and the errors of a connection.
        """
        new = sorted(set(links) - self._seen)
        self._seen.update(new)
        before = set(self.saved.values())
        host.load(RealPath(str(link)) for link in new)
        for link in new:
            target = PurePosixPath(host.need(RealPath(str(link))))
            if is_below(target, (*roots, *_OF_KERNEL)):
                continue
            try:
                self._record_target(host, link, target, roots)
            except FactUnknown as error:  # a large tree may take too long to measure
                self.unsaved[str(link)] = f"{target}, which could not be examined: {error.message}"
        return set(self.saved.values()) != before

    def leave(self, links: Iterable[PurePosixPath]) -> None:
        """Record the links that are not resolved yet as unsaved, because they are nested too deeply."""
        self.unsaved |= {str(link): f"it is behind {DEEPEST} other links" for link in set(links) - self._seen}

    def _record_target(
        self, host: HostFacts, link: PurePosixPath, target: PurePosixPath, roots: Collection[str]
    ) -> None:
        """Examine a link's target on the host, and record it as one to save, or why it is not saved."""
        file = host.value(PathStatus(str(target)))
        if is_below(target, (*_VOLATILE, *self.data)) or is_log(str(target)) or is_log(f"{target}/"):
            self.unsaved[str(link)] = f"{target}, which holds logs or data"
        elif file is None:
            self.targets[str(link)] = str(target)
            self.unsaved[str(link)] = f"{target}, which does not exist"
            if host.value(PathStatus(str(target.parent))) is None:
                self.missing_directories.add(str(target.parent))
        elif any(PurePosixPath(path).is_relative_to(target) for path in (str(link), *roots, *self.data)):
            self.unsaved[str(link)] = f"{target}, which contains the configuration itself, or data"
        elif (host.value(QuickUsage(str(target))) or file.size) > LARGEST_TARGET:
            self.unsaved[str(link)] = f"{target}, which has more than {size(LARGEST_TARGET)}"
        else:
            parents = host.existing(PathStatus(str(parent)) for parent in target.parents)
            if any(map(_hides_its_files, parents)):
                self.private.add(str(target))
            self.targets[str(link)] = str(target)


def _hides_its_files(directory: HostFile) -> bool:
    return not directory.mode & 0o001


def follow_links[Content](
    files: Mapping[PurePosixPath, Content], targets: Mapping[str, str], roots: Collection[str]
) -> tuple[dict[PurePosixPath, Content], dict[PurePosixPath, str]]:
    """Return the files as a daemon sees them: each link of `targets` below `roots` is replaced by its target.

    The second value has the real path behind each such link.
    """
    resolved = {path: file for path, file in files.items() if not is_below(path, targets.values())}
    places: dict[PurePosixPath, str] = {}
    links = {PurePosixPath(link): target for link, target in targets.items() if is_below(PurePosixPath(link), roots)}
    for _ in range(DEEPEST):
        places |= links
        inner_links = {}
        for link, target in links.items():
            resolved.pop(link, None)
            for path in (path for path in files if path.is_relative_to(target)):
                resolved[link / path.relative_to(target)] = files[path]
                if str(path) in targets:
                    inner_links[link / path.relative_to(target)] = targets[str(path)]
        links = inner_links
    return resolved, places


def find_real_path(path: PurePosixPath, places: Mapping[PurePosixPath, str]) -> PurePosixPath:
    """Return where a path lies on the host, given the `places` of `follow_links`."""
    for link in (path, *path.parents):
        if link in places:
            return places[link] / path.relative_to(link)
    return path


def find_named_files(host: HostFacts, texts: Iterable[bytes], saved: Collection[PurePosixPath]) -> Iterator[str]:
    """Yield the files that these texts name, such as a key store, and that neither `saved` nor a package has.

    Programs, logs and directories are left out. Raises FactUnknown, and the errors of a connection.
    """
    lines = (line for text in texts for line in text.splitlines() if not line.lstrip().startswith(b"#"))
    mentioned = {PurePosixPath(match.decode()) for line in lines for match in _PATH.findall(line)}
    candidates = [str(path) for path in sorted(mentioned - set(saved)) if _may_be_settings(path)]
    for file in host.existing(map(PathStatus, candidates)):
        is_plain = file.kind == "file" and not file.mode & 0o111
        if is_plain and from_packages(host, OwningPackage(file.path)) is None:
            yield file.path


def _may_be_settings(path: PurePosixPath) -> bool:
    return not (is_below(path, _VOLATILE) or _OF_SYSTEM.match(str(path)) or is_log(str(path)) or path.suffix == ".pid")
