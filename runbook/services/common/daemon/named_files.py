"""Read a unit and, recursively, the files that it names: wrappers, files of variables, and `file://` values."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import DirectoryEntries, FileText
from runbook.hosts.facts.paths import HostFile
from runbook.secrets.words import names_secret
from runbook.services.common.daemon.unit_file import included

_LARGEST = 65536
"""The size in bytes above which a file is taken for no wrapper and no file of settings."""

_PLAIN_PATH = re.compile(r"/[-A-Za-z0-9_.@*/]+")
_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))")
_RUNS = re.compile(r"^ExecStart *=|(^|\s)(exec|nohup)\s|^\s*/")
_READERS = (".", "source", "cat", "EnvironmentFile")
_FILE_VALUE = re.compile(r"""([A-Za-z_]*)=?["']?file://(/[-A-Za-z0-9_./]+)""")


@dataclass
class NamedFiles:
    """The files from which a daemon starts. `programs` matches the paths that are not read as wrappers.

    files: those that were read, by path. absent: the paths that are named, and do not exist.
    """

    host: HostFacts
    programs: str
    files: dict[str, HostFile] = field(default_factory=dict)
    absent: set[str] = field(default_factory=set)

    def follow(self, paths: Iterable[str]) -> None:
        """Add `paths` and all files that they name to `files` or `absent`, one fetch per level. Raises FactUnknown."""
        level = dict.fromkeys(paths, False)
        while level:
            files = self._read_new_files(level)
            level = {}
            for file in files:
                for path, is_program in self._find_named_paths(file):
                    level[path] = is_program and level.get(path, True)

    def read_values(self, texts: Mapping[str, str]) -> None:
        """Add the files that `texts` name as `file://` to `files`, except secrets. `texts` is keyed by path."""
        paths = [
            path
            for place, text in texts.items()
            for name, path in _FILE_VALUE.findall(text)
            if not names_secret(name) and not names_secret(place.rpartition("/")[2])
        ]
        self._read_new_files(dict.fromkeys(paths, False))

    def _read_new_files(self, patterns: Mapping[str, bool]) -> list[HostFile]:
        """Read the files that match `patterns`, add them to `files` or `absent`, and return the new ones.

        A pattern that maps to True names a program, which counts only if it is a script.
        """
        paths = {path: is_program for pattern, is_program in patterns.items() for path in self._expand_pattern(pattern)}
        paths = {path: is_program for path, is_program in paths.items() if path not in self.files}
        self.host.load(map(FileText, paths))
        files = []
        for path, is_program in paths.items():
            file = self.host.value(FileText(path))
            if file is None or file.kind == "link":
                if not is_program:
                    self.absent.add(path)
            elif file.kind == "file" and file.size <= _LARGEST and (not is_program or _is_script(file)):
                files.append(file)
                self.files[path] = file
        return files

    def _expand_pattern(self, pattern: str) -> list[str]:
        """Return the paths that a pattern matches. A pattern with `*` and no match is added to `absent`."""
        directory = pattern.rpartition("/")[0] or "/"
        if "*" in directory:  # not read, so whatever depends on it is unknown
            return []
        if "*" not in pattern:
            return [pattern]
        entries = self.host.value(DirectoryEntries(directory)) or ()
        paths = [entry.path for entry in entries if fnmatchcase(entry.path, pattern) and not entry.name.startswith(".")]
        if not paths:
            self.absent.add(pattern)
        return paths

    def _find_named_paths(self, file: HostFile) -> Iterator[tuple[str, bool]]:
        """Yield each path that a unit or script reads or runs, with whether it is run as a program."""
        variables: dict[str, str] = {}
        for text in file.text.split("\n"):
            if other := included(file.path, text):
                yield other, False
            if text.lstrip().startswith(("#", ";")):
                continue
            line = _VARIABLE.sub(lambda name: variables.get(name[1] or name[2], "$"), text.replace('"', ""))
            runs = _RUNS.search(line) is not None
            words = [word.removeprefix("-") for word in re.split(r"[\s'`();=]+", line.replace("<", " cat "))]
            for before, word in zip(["", *words], words, strict=False):
                if word.startswith("/") and f"{before}=" in line:
                    variables[before] = word
                if not _PLAIN_PATH.fullmatch(word) or re.fullmatch(self.programs, word):
                    continue
                if before in _READERS or (runs and before.endswith("sh")):
                    yield word, False
                elif runs:
                    yield word, True


def _is_script(file: HostFile) -> bool:
    if file.content is None and not file.mode & 0o111:  # such as the log after `>>`, which grows while it is read
        return False
    return file.data.startswith(b"#!")
