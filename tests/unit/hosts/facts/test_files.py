"""Files and processes, read by this machine's shells, find and grep."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from runbook._util.hashing import sha256
from runbook.hosts.facts import FactUnknown, Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.files import (
    DirectoryEntries,
    FileDigest,
    FileText,
    FileTree,
    LinkStatus,
    PathStatus,
    RealPath,
    text_of,
)
from runbook.hosts.facts.paths import LARGEST
from runbook.hosts.facts.processes import CommandLines, Environments, Process, Processes
from runbook.hosts.facts.system import Clock, ReaderId
from tests.support.hosts.local import ME, SHELLS, LocalHost

NAMES = ("a name: $(x) *", "-e", "it's", 'a"b\\c', "line\nbreak", "tab\t", "冰", "status", "a: Permission denied")
CONTENTS = (b"", b"a\n\nb", b"\n", b"\0", b"\0\0", b"a\0", b"\0a\0\0", b"/proc/uptime\x001 1\0", bytes(range(256)))


@pytest.fixture
def here(host: LocalHost) -> HostFacts:
    host.environment["LC_ALL"] = "C"
    return host.facts()


@pytest.fixture
def unprivileged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> HostFacts:
    """A reading that obeys the modes of files, also if the tests run as root."""
    shell = ["sh"]
    if os.getuid() == 0:
        shell = ["setpriv", "--inh-caps=-all", "--bounding-set=-all", "sh"]
    monkeypatch.setitem(SHELLS, "unprivileged", shell)
    return LocalHost("unprivileged", tmp_path).facts()


def written(path: Path, content: bytes = b"x") -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return str(path)


def test_any_content_arrives_unchanged(here: HostFacts, tree: Path) -> None:
    paths = [written(tree / str(number), content) for number, content in enumerate(CONTENTS)]
    assert tuple(file.data for file in here.existing(map(FileText, paths))) == CONTENTS


def test_any_name_is_found_or_missing(here: HostFacts, tree: Path) -> None:
    paths = [written(tree / name, name.encode()) for name in NAMES]
    assert tuple(file.text for file in here.existing(map(FileText, paths))) == NAMES
    assert here.existing(map(FileDigest, paths)) == [sha256(name.encode()) for name in NAMES]
    assert [file.name for file in here.need(DirectoryEntries(str(tree)))] == sorted(NAMES)
    for kind in (FileText, FileDigest, DirectoryEntries):
        assert here.existing(kind(f"{path}.none") for path in paths) == []


def test_links_are_followed_and_marked(here: HostFacts, tree: Path) -> None:
    plain = written(tree / "plain")
    for name, target in {"link": "plain", "dangling": "none", "loop": "loop"}.items():
        (tree / name).symlink_to(target)
    link, dangling = here.existing(FileText(f"{tree}/{name}") for name in ("link", "dangling"))
    assert (link.kind, link.is_link, link.text, dangling.kind) == ("file", True, "x", "link")
    assert text_of(here, dangling.path) is None
    assert here.need(LinkStatus(link.path)).target == "plain"
    assert here.existing(map(RealPath, (link.path, dangling.path))) == [plain, f"{tree}/none"]
    assert here[FileText(f"{tree}/loop")] == Unknown(f"{tree}/loop: Too many levels of symbolic links")
    assert here[FileText(f"{plain}/below")] == Missing()


def test_only_a_small_regular_file_has_a_content(here: HostFacts, tree: Path) -> None:
    os.mkfifo(tree / "fifo")
    largest, larger = written(tree / "largest", b"x" * LARGEST), written(tree / "larger", b"x" * (LARGEST + 1))
    assert len(here.need(FileText(largest)).data) == LARGEST
    assert here.need(FileDigest(larger)) == sha256(b"x" * (LARGEST + 1))
    for path, reason in {larger: "larger than", str(tree): "not a regular", f"{tree}/fifo": "not a regular"}.items():
        with pytest.raises(FactUnknown, match=reason):
            text_of(here, path)


def test_what_may_not_be_read_is_neither_empty_nor_missing(unprivileged: HostFacts, tree: Path) -> None:
    secret, inner = written(tree / "secret"), written(tree / "closed" / "inner")
    for name in ("secret", "closed"):
        (tree / name).chmod(0)
    try:
        with pytest.raises(FactUnknown, match="secret: Permission denied"):
            text_of(unprivileged, secret)
        for fact in (FileDigest(secret), PathStatus(inner), DirectoryEntries(f"{tree}/closed"), FileTree(str(tree))):
            assert isinstance(unprivileged[fact], Unknown), fact
        assert unprivileged.need(PathStatus(secret)).mode == 0
    finally:
        (tree / "closed").chmod(0o700)


def test_trees_that_overlap_have_each_content_once(here: HostFacts, tree: Path) -> None:
    written(tree / "a" / "b", b"1\x002")
    outer, inner = here.existing(map(FileTree, (str(tree), f"{tree}/a")))
    assert [file.content for file in (*outer, *inner)] == [None, b"1\x002", b"1\x002"]


def test_a_path_is_never_taken_for_an_action_of_find(
    here: HostFacts, tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tree)
    path = written(tree / "file")
    here.load([FileDigest(path), FileDigest("-delete")])
    assert here[FileDigest(path)] == Found(sha256(b"x"))
    assert not isinstance(here[FileDigest("-delete")], Found)
    assert Path(path).exists()


def test_a_process_has_its_parent_arguments_and_environment(here: HostFacts, tree: Path) -> None:
    (tree / "a) S 1 (b").symlink_to("/bin/sh")
    words = (str(tree / "a) S 1 (b"), "-c", "echo; read line", "", "x\ny")
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={"A": "b=c\nd"}, cwd=tree) as child:
        child.stdout.readline()
        listed, parent, *_ = here.need(Processes()).lineage(child.pid)
        process = here.need(Process(child.pid))
        assert here.need(Environments()).variables(child.pid) == process.environment == {"A": "b=c\nd"}
        assert tuple(here.need(CommandLines()).words[child.pid]) == process.arguments == words
    assert (listed.name, parent.pid) == ("a) S 1 (b", os.getpid())
    assert (process.user, process.directory, process.is_shell, process.in_container) == (ME, str(tree), True, False)
    assert 0 < here.need(Clock()).now - here.need(Clock()).time_of(process.started) < 60
    assert "b=c" not in repr(process)
    assert here[ReaderId()] == Found(os.geteuid())


def test_a_zombie_and_a_process_that_has_ended_are_missing(host: LocalHost) -> None:
    with subprocess.Popen(["true"]) as child:
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert host.facts()[Process(child.pid)] == Missing()
    assert host.facts()[Process(child.pid)] == Missing()


def test_an_environment_that_may_not_be_read_is_not_empty(unprivileged: HostFacts) -> None:
    private = "import ctypes; ctypes.CDLL(None).prctl(4, 0); print(flush=True); input()"  # PR_SET_DUMPABLE, prctl(2)
    with subprocess.Popen([sys.executable, "-c", private], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        process = unprivileged.need(Process(child.pid))
        child.communicate(b"\n")
    assert not process.in_container
    with pytest.raises(FactUnknown, match="environ is not readable"):
        assert process.environment
