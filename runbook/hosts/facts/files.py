"""Files and directories: their status, content, digest and SELinux label. Paths must be absolute."""

import base64
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import ClassVar, Self

from runbook.hosts.facts.fact import Fact, FactAnswer, Fetched, Found, Missing, SingleFact, Unknown
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.paths import FILE_SYSTEM, LAST, FoundPaths, HostFile, errors_of, find_script, is_gone


@dataclass(frozen=True)
class _PathFact[T](Fact[T]):
    """A fact about one path."""

    path: str

    program = FILE_SYSTEM

    @property
    def arguments(self) -> Sequence[str]:
        # A path may come from a host's settings. find has no `--`, and would obey one such as `-delete`.
        if self.path.startswith(("-", "!", "(", ")", ",")):
            return [f"./{self.path}"]
        return [self.path]


class PathStatus(_PathFact[HostFile]):
    """What is at a path, without its content. Symbolic links are followed."""

    script = find_script("-L", 0, content=False)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[HostFile]]:
        paths = FoundPaths.of(fetched)
        return {fact: paths.status(fact.path) for fact in asked}


class LinkStatus(PathStatus):
    """What is at a path, without its content. A symbolic link is not followed, and has its `target`."""

    script = find_script("-P", 0, content=False)


class FileText(_PathFact[HostFile]):
    """A small file with its content. Symbolic links are followed."""

    script = find_script("-L", 0, content=True)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[HostFile]]:
        """Return each path's status, with its content or the reason why that was not read; Missing if it is absent."""
        paths = FoundPaths.of(fetched)
        answers = {fact: paths.status(fact.path) for fact in asked}
        for fact, answer in answers.items():
            if isinstance(answer, Found):
                answers[fact] = Found(paths.with_content(answer.value))
        return answers


def text_of(host: HostFacts, path: str) -> str | None:
    """Return the text of a small file; None if it is missing, or a link that leads nowhere. Raises FactUnknown."""
    file = host.value(FileText(path))
    if file is None or file.kind == "link":
        return None
    return file.text


class DirectoryEntries(_PathFact[tuple[HostFile, ...]]):
    """The entries of a directory, sorted, without their contents. Links are followed; a file has no entries."""

    depth: ClassVar[int] = 1
    script = find_script("-L", depth, content=False)

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[tuple[HostFile, ...]]]:
        paths = FoundPaths.of(fetched)
        return {fact: fact._list_entries(paths) for fact in asked}

    def _list_entries(self, paths: FoundPaths) -> FactAnswer[tuple[HostFile, ...]]:
        """Return this directory's sorted entries in `paths`; Missing if it is absent, Unknown if it is unreadable."""
        directory = paths.status(self.path)
        if not isinstance(directory, Found):
            return directory
        for path, reason in paths.errors.items():  # a directory that cannot be listed would seem empty
            is_file = path in paths.files and paths.files[path].kind == "file"
            if (path == self.path or self._is_entry(path)) and not is_file and not is_gone(reason):
                return Unknown(f"{path}: {reason}")
        return Found(
            tuple(
                self._complete_entry(paths, paths.files[path]) for path in sorted(filter(self._is_entry, paths.files))
            )
        )

    def _is_entry(self, path: str) -> bool:
        """Return whether `path` lies below this directory, at most `depth` levels deep."""
        prefix = f"{self.path.rstrip('/')}/"
        is_below = path.startswith(prefix) and path not in (self.path, LAST)
        return is_below and path.removeprefix(prefix).count("/") < self.depth

    def _complete_entry(self, paths: FoundPaths, file: HostFile) -> HostFile:
        return file


class LinkEntries(DirectoryEntries):
    """The entries of a directory that is no link. Links among them are not followed, so they may loop."""

    script = find_script("-P", 1, content=False)


class HasFiles(_PathFact[bool]):
    """Whether anything but a directory is at a path, or below it."""

    script = """\
for path; do
  if [ ! -e "$path" ]; then echo no
  else
    found=$(find -H "$path" -type d -printf d -o -printf yes -quit) || found="$found?"
    case $found in (*yes*) echo yes;; (d|d*d) echo no;; (*) echo unknown;; esac
  fi
done"""  # each directory prints a letter: a silent find must not mean that there is no data
    hangs_by_subject = True  # at the mount of a dead NFS server

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[bool]]:
        words = zip(asked, fetched.out.split(), strict=True)
        return {fact: Found(word == "yes") for fact, word in words if word in ("yes", "no")}


def matching_files(host: HostFacts, *patterns: str) -> list[HostFile]:
    """Return the status of what each absolute pattern of the shell matches, sorted by pattern. Raises FactUnknown."""
    parents = (re.match(r"(/[^*?[]+)/[^/]*[*?[]", pattern) for pattern in patterns)
    host.load(DirectoryEntries(parent[1]) for parent in parents if parent)
    return [file for pattern in patterns for file in _expand_pattern(host, pattern)]


def _expand_pattern(host: HostFacts, pattern: str) -> list[HostFile]:
    paths = [""]
    listed: list[HostFile] | None = None
    for part in filter(None, pattern.split("/")):
        if not re.search(r"[*?[]", part):
            paths, listed = [f"{path}/{part}" for path in paths], None
            continue
        entries = [
            file for listing in host.existing(DirectoryEntries(path or "/") for path in paths) for file in listing
        ]
        visible = [file for file in entries if part.startswith(".") or not file.name.startswith(".")]
        listed = [file for file in visible if fnmatchcase(file.name, part)]
        paths = [file.path for file in listed]
    return host.existing(map(PathStatus, paths)) if listed is None else listed


class FileTree(DirectoryEntries):
    """Everything in a directory of settings, down to four levels, with the contents of its small files."""

    depth = 4
    script = find_script("-L", depth, content=True)

    def _complete_entry(self, paths: FoundPaths, file: HostFile) -> HostFile:
        return paths.with_content(file)


class FileDigest(_PathFact[str]):
    """The SHA-256 of a regular file of any size; its content stays on the host. Unknown for anything else."""

    script = 'exec find -L "$@" -maxdepth 0 -type f -exec sha256sum {} +'
    seconds = 300

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        """Return the digest of each path that sha256sum listed, and Missing for each that does not exist."""
        errors = errors_of(fetched)
        answers: dict[Self, FactAnswer[str]] = {fact: Missing() for fact in asked if is_gone(errors.get(fact.path))}
        digests = {path: digest for digest, path in re.findall(r"(?m)^\\?([0-9a-f]{64})  (.*)$", fetched.out)}
        for fact in asked:
            escaped = fact.path.replace("\\", "\\\\").replace("\n", "\\n")
            if escaped in digests:
                answers[fact] = Found(digests[escaped])
        return answers


class FileEnds(_PathFact[tuple[bytes, bytes]]):
    """The first and the last eight bytes of a regular file of any size, which show its format."""

    script = '{ head -v -c 8 -- "$@"; echo; tail -v -c 8 -- "$@"; echo; echo "==> end"; } | base64'

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[tuple[bytes, bytes]]]:
        """Return the first and last bytes of each file that was read, and Missing for each that does not exist."""
        output = base64.b64decode(fetched.out)
        answers: dict[Self, FactAnswer[tuple[bytes, bytes]]] = {}
        for fact in asked:
            heading = re.escape(f"==> {fact.path} <==\n".encode())
            ends = re.findall(heading + rb"(.{0,8}?)(?=\n==> )", output, re.DOTALL)
            if f"{fact.path}' for reading: No such file or directory" in fetched.err:
                answers[fact] = Missing()
            elif len(ends) == 2 and fact.path not in fetched.err:
                answers[fact] = Found((ends[0], ends[1]))
        return answers


class RealPath(_PathFact[str]):
    """A path with all its symbolic links resolved, whether or not it exists."""

    script = 'exec readlink -m -- "$@"'

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        lines = zip(asked, fetched.out.splitlines(), strict=True)
        return {fact: Found(line) for fact, line in lines if line.startswith("/")}


class IsShellScript(_PathFact[bool]):
    """Whether a shell can parse a file. With `-n` it runs nothing. Its errors are dropped: they quote the file."""

    program = "sh"
    script = 'for path; do sh -n "$path" 2>/dev/null; echo "$?"; done'

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[bool]]:
        return {fact: Found(int(status) == 0) for fact, status in zip(asked, fetched.out.split(), strict=True)}


class WrongLabel(_PathFact[tuple[str, str]]):
    """The SELinux label of a file and the one that the policy gives it. Missing if they agree, or without SELinux.

    Source: restorecon(8). The words around the labels differ between its versions.
    """

    program = "SELinux"
    script = """\
selinuxenabled 2>/dev/null || { echo right; exit; }
wrong=$(restorecon -n -v "$@" 2>/dev/null) && [ -z "$wrong" ] && { echo right; exit; }
for path; do restorecon -n -v "$path"; echo "status=$?"; done"""

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[tuple[str, str]]]:
        """Return the current and the policy's label of each mislabelled path, and Missing for the correct ones."""
        if fetched.out.strip() == "right":
            return dict.fromkeys(asked, Missing())
        answers: dict[Self, FactAnswer[tuple[str, str]]] = {}
        for fact, (text, status) in zip(asked, re.findall(r"(?ms)(.*?)^status=(\d+)$", fetched.out), strict=True):
            if labels := re.findall(r"[\w.]+:object_r:[\w.:,-]*\w", text):
                answers[fact] = Found((labels[0], labels[-1]))
            elif status == "0":
                answers[fact] = Missing()
        return answers


@dataclass(frozen=True)
class DirectoryLabels(SingleFact[Mapping[str, str]]):
    """The SELinux labels of a directory and of its visible entries, by path; `?` for none. Missing without SELinux."""

    path: str

    program = "SELinux"
    script = """\
command -v getenforce >/dev/null || { echo Disabled; exit; }
mode=$(getenforce) || exit
echo "$mode"
[ "$mode" != Disabled ] || exit 0
for path in "$1" "$1"/*; do [ ! -e "$path" ] || echo "$(stat -c %C "$path") $path"; done"""

    def read(self, fetched: Fetched) -> Mapping[str, str] | Missing:
        """Return the labels by path; Missing if SELinux is disabled."""
        mode, *lines = fetched.out.splitlines()
        if mode == "Disabled":
            return Missing()
        labels = {path: label for label, path in (line.split(" ", 1) for line in lines)}
        is_valid = all(label == "?" or label.count(":") >= 2 for label in labels.values())
        if mode not in ("Enforcing", "Permissive") or not is_valid:
            raise ValueError("getenforce printed no SELinux mode, or stat printed a malformed label")
        return labels
