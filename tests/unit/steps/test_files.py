"""Files, lines and directories: the scripts of their steps, run by this machine's shells."""

import itertools
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from runbook.engine.hosts import Hosts
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed, StepFailed
from runbook.hosts.ssh.shell import Piece
from runbook.steps import Directory, File, Lines, files
from tests.support.hosts.local import MINE, LocalHost, one_line
from tests.support.hosts.loopback import Fleet
from tests.support.models.host import ModelHost
from tests.support.needs import needs_root

Program = Callable[[str, str], None]


# files

CONTENTS = {
    "empty": b"",
    "text": b"a\nb\n",
    "no newline at the end": b"a\nb",
    "every byte": bytes(range(256)) * 3,
    "looks like the end of a heredoc": b"_END_\n'EOF'\n$(id)\n`id`\n",
    "larger than what is shown": b"0123456789abcde\n" * 300,
}
NAMES = [
    "plain",
    "with space",
    "it's",
    'quo"te',
    "new\nline",
    "newline at its end\n",
    "ünïcödé",
    "$(id) `id` \\",
    "-rf",
    "*",
]


@pytest.mark.parametrize("name", NAMES)
def test_a_file_of_any_name_is_created_replaced_and_backed_up(host: LocalHost, tree: Path, name: str) -> None:
    path = tree / name
    created = host.apply(File(str(path), "one\n", **MINE))
    assert created is not None
    assert (created.summary, path.read_bytes()) == ("create", b"one\n")
    assert not host.state.joinpath("backup").exists()
    replaced = host.apply(File(str(path), "two\n", **MINE))
    assert replaced is not None
    assert (replaced.summary, path.read_bytes()) == ("replace content", b"two\n")
    assert list(tree.iterdir()) == [path]
    backup = Path(f"{host.state}/backup/{host.record}{path}")
    assert backup.read_bytes() == b"one\n"
    assert host.state.joinpath("backup").stat().st_mode & 0o777 == 0o700
    assert host.leftovers() == []


@pytest.fixture(autouse=True)
def cap(monkeypatch: pytest.MonkeyPatch) -> int:
    """The size up to which contents are shown and edited, small enough for fast tests."""
    monkeypatch.setattr(files, "CONTENT_CAP", 4096)
    return 4096


def test_any_content_replaces_any_other(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    for before, content in itertools.pairwise([None, *CONTENTS.values(), CONTENTS["text"]]):
        change = host.apply(File(str(path), content or b"", **MINE))
        assert path.read_bytes() == content
        assert change is not None
        assert change.diff or (before is None and not content)
    assert host.plan(File(str(path), CONTENTS["text"], **MINE)) is None


def test_the_first_backup_of_a_record_stays(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    path.write_text("before the record")
    for content in ("one", "two"):
        host.apply(File(str(path), content, **MINE))
    assert Path(f"{host.state}/backup/{host.record}{path}").read_text() == "before the record"
    host.record = "another"
    host.apply(File(str(path), "three", **MINE))
    assert Path(f"{host.state}/backup/another{path}").read_text() == "two"


def test_only_mode_and_owner_are_set_if_the_content_is_right(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    path.write_text("a")
    path.chmod(0o600)
    inode = path.stat().st_ino
    change = host.apply(File(str(path), "a", mode="0755", **MINE))
    assert change is not None
    assert (change.summary, change.diff) == ("set mode", "-mode: 600\n+mode: 755\n")
    assert (path.stat().st_mode & 0o7777, path.stat().st_ino) == (0o755, inode)


@needs_root
def test_owners_are_names_or_numbers(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    host.apply(File(str(path), "a", owner="nobody", group="nogroup"))
    assert host.plan(File(str(path), "a", owner="65534", group="65534")) is None
    host.apply(File(str(path), "a", owner="12345", group="54321"))  # that have no names
    assert (path.stat().st_uid, path.stat().st_gid) == (12345, 54321)


def test_new_content_is_never_readable_by_others(host: LocalHost, tree: Path, program: Program) -> None:
    program("chown", 'for last; do :; done; stat -c %a "${last%/*}" >> "$SEEN"; exec /bin/chown "$@"')
    host.environment["SEEN"] = str(tree.parent / "seen")
    host.apply(File(str(tree / "secret"), "hunter22", mode="0600", secret=True, **MINE))
    assert (tree.parent / "seen").read_text() == "700\n"  # the mode of the staging directory
    assert (tree / "secret").stat().st_mode & 0o7777 == 0o600


def test_a_file_that_changed_since_it_was_read_is_refused(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    step = File(str(path), "desired", **MINE)
    for before, meanwhile in ((None, "new"), ("old", "newer"), ("old", None)):
        path.unlink(missing_ok=True)
        if before is not None:
            path.write_text(before)
        change = host.plan(step)
        assert change is not None
        path.unlink(missing_ok=True)
        if meanwhile is not None:
            path.write_text(meanwhile)
        frame = host.make(step, change)
        assert frame.status == 1
        assert "was changed since it was read" in frame.err
        assert (path.read_text() if path.exists() else None) == meanwhile
    assert host.leftovers() == []


def test_a_mode_is_not_set_on_what_changed_since(host: LocalHost, tree: Path) -> None:
    path, other = tree / "file", tree / "other"
    path.write_text("a")
    other.write_text("precious")
    other.chmod(0o600)
    step = File(str(path), "a", mode="0777", **MINE)
    change = host.plan(step)
    assert change is not None
    path.unlink()
    path.symlink_to(other)
    assert host.make(step, change).status == 1
    assert other.stat().st_mode & 0o777 == 0o600


def test_a_link_is_refused_and_so_is_one_that_came_later(host: LocalHost, tree: Path) -> None:
    path, other = tree / "file", tree / "other"
    other.write_text("precious")
    path.symlink_to(other)
    step = File(str(path), "desired", **MINE)
    with pytest.raises(StepFailed, match="is a symbolic link to"):
        host.plan(step)
    path.unlink()
    change = host.plan(step)
    assert change is not None
    path.symlink_to(other)
    assert host.make(step, change).status == 1
    assert other.read_text() == "precious"


def test_a_directory_in_its_place_and_a_missing_parent_are_named(host: LocalHost, tree: Path) -> None:
    (tree / "directory").mkdir()
    with pytest.raises(StepFailed, match="not a file but directory"):
        host.plan(File(str(tree / "directory"), "x", **MINE))
    step = File(str(tree / "none" / "file"), "x", **MINE)
    change = host.plan(step)
    assert change is not None
    assert f"directory {tree}/none does not exist" in host.make(step, change).err


def test_readers_see_the_old_or_the_new_content(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    old, new = b"o" * 20_000, b"n" * 20_000
    path.write_bytes(old)
    path.chmod(0o644)
    step = File(str(path), new, **MINE)
    change = host.plan(step)
    assert change is not None
    with open(path, "rb") as opened_before:
        host.make(step, change)
        assert opened_before.read() == old  # the old file is still whole: the new one is another inode
    assert path.read_bytes() == new


def test_damaged_content_is_not_written(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    step = File(str(path), "desired", **MINE)
    change = host.plan(step)
    assert change is not None
    damaged = step.script(change).replace("ZGVzaXJlZA==", "ZGVzaXJlZQ==")
    assert "was damaged on its way" in host.run(Piece("0", damaged))["0"].err
    assert list(tree.iterdir()) == []
    assert host.leftovers() == []


def test_a_killed_script_leaves_the_old_file(host: LocalHost, tree: Path, program: Program) -> None:
    path = tree / "file"
    path.write_text("old")
    program("dd", "kill -TERM $PPID")  # runs before the rename
    step = File(str(path), "new", **MINE)
    change = host.plan(step)
    assert change is not None
    assert host.make(step, change).status == 1
    assert path.read_text() == "old"
    assert host.leftovers() == []


def test_each_file_is_synced_alone_before_it_is_renamed(
    host: LocalHost, tree: Path, tmp_path: Path, program: Program
) -> None:
    """`sync` of coreutils 8.22 ignores its arguments and syncs all disks (src/sync.c)."""
    path, log = tree / "file", tmp_path / "log"
    path.write_text("old")
    program("sync", f"echo sync >> '{log}'")
    dd, mv = (shutil.which(name) for name in ("dd", "mv"))
    program("dd", f"""echo "dd $*" >> '{log}'; exec {dd} "$@" """)
    program("mv", f"""echo "mv $*" >> '{log}'; exec {mv} "$@" """)
    host.apply(File(str(path), "new", **MINE))
    lines = [re.sub(r"[^ =]*\.runbook\.\w+", "STAGE", line) for line in log.read_text().splitlines()]
    backup = f"{host.state}/backup/{host.record}"
    fsync = "dd if=/dev/null conv=notrunc,fsync status=none of="
    assert lines == [
        f"{fsync}{backup}/.part",
        f"mv -f {backup}/.part {backup}{path}",
        f"{fsync}STAGE/new",
        f"mv -fT STAGE/new {path}",
    ]


# SELinux: doubles of CentOS 7's tools (libselinux-utils, policycoreutils 2.5, coreutils) keep the labels of inodes in a
# directory of the test.

POLICY, STAGED, MINE_LABEL = (f"system_u:object_r:{kind}:s0" for kind in ("etc_t", "var_lib_t", "admin_t"))
SELINUX = {
    "selinuxenabled": "",
    "matchpathcon": f"echo {POLICY}",
    "chcon": """
case $1 in
(--reference=*) cat "$LABELS/$(stat -c %i "${1#*=}")" > "$LABELS/$(stat -c %i "$2")";;
(*) echo "$1" > "$LABELS/$(stat -c %i "$2")";;
esac""",
    "restorecon": f"""
options=
for path; do case $path in (-*) options=$options$path;; esac; done
label=$LABELS/$(stat -c %i "$path")
now=$(cat "$label" 2>/dev/null || echo {STAGED})
case $now in (*:etc_t:*|*:admin_t:*) exit 0;; esac
case $options in (*-v*) echo "restorecon reset $path context $now->{POLICY}";; esac
case $options in (*-n*) ;; (*) echo {POLICY} > "$label";; esac""",
}


@pytest.fixture
def labels(host: LocalHost, tmp_path: Path, program: Program) -> Callable[[Path], str]:
    """A host with SELinux; the label of a path there."""
    directory = tmp_path / "labels"
    directory.mkdir()
    host.environment["LABELS"] = str(directory)
    for name, text in SELINUX.items():
        program(name, text)

    def label(path: Path) -> str:
        file = directory / str(path.stat().st_ino)
        return file.read_text().strip() if file.exists() else STAGED

    return label


def steps_of(path: Path) -> list[FactStep]:
    return [File(str(path), "new\n", **MINE), one_line(str(path), "new")]


@pytest.mark.parametrize("kind", [0, pytest.param(1, marks=needs_root.marks)])  # `Lines` gives a new file to root
def test_a_file_has_its_label_before_it_is_renamed(
    host: LocalHost, tree: Path, program: Program, labels: Callable[[Path], str], kind: int
) -> None:
    path = tree / "file"
    program("mv", f'{shutil.which("mv")} "$@"; case $* in (*.runbook.*) kill -9 $PPID;; esac')
    step = steps_of(path)[kind]
    change = host.plan(step)
    assert change is not None
    assert host.make(step, change).status != 0
    assert (path.read_text(), labels(path)) == ("new\n", POLICY)
    assert host.plan(step) is None


@pytest.mark.parametrize("kind", [0, 1])
def test_a_wrong_label_is_corrected(host: LocalHost, tree: Path, labels: Callable[[Path], str], kind: int) -> None:
    path = tree / "file"
    path.write_text("new\n")
    path.chmod(0o644)
    change = host.apply(steps_of(path)[kind])
    assert change is not None
    assert (change.summary, change.diff) == (
        "set SELinux label",
        f"-SELinux label: {STAGED}\n+SELinux label: {POLICY}\n",
    )
    assert labels(path) == POLICY


def test_the_label_of_an_administrator_is_kept(
    host: LocalHost, tree: Path, tmp_path: Path, labels: Callable[[Path], str]
) -> None:
    """restorecon does not change customizable types, such as that of a container's volume."""
    path = tree / "file"
    path.write_text("old")
    (tmp_path / "labels" / str(path.stat().st_ino)).write_text(MINE_LABEL)
    host.apply(File(str(path), "new", **MINE))
    assert labels(path) == MINE_LABEL


def test_a_file_system_without_labels_is_no_error(
    host: LocalHost, tree: Path, program: Program, labels: Callable[[Path], str]
) -> None:
    """On NFS chcon fails (Operation not supported), and restorecon skips files without seclabel."""
    program("chcon", "echo 'chcon: failed to change context: Operation not supported' >&2; exit 1")
    program("restorecon", "[ \"$1\" != -n ] || exit 0; echo 'Operation not supported' >&2; exit 255")
    path = tree / "file"
    host.apply(File(str(path), "new", **MINE))
    host.apply(File(str(path), "newer", **MINE))
    narrower = File(str(path), "newer", mode="0600", **MINE)
    change = host.plan(narrower)
    assert change is not None
    assert host.make(narrower, change).status == 0
    assert host.plan(narrower) is None


@pytest.mark.parametrize("kind", [0, 1])
def test_a_file_whose_label_is_unknown_is_not_replaced(
    host: LocalHost, tree: Path, program: Program, labels: Callable[[Path], str], kind: int
) -> None:
    program("restorecon", "echo 'restorecon: invalid file_contexts' >&2; exit 255")
    path = tree / "file"
    path.write_text("old\n")
    with pytest.raises(StepFailed, match="could not ask SELinux: restorecon: invalid file_contexts"):
        host.plan(steps_of(path)[kind])


def test_a_new_file_whose_label_is_unknown_is_recorded_as_written(fleet: Fleet, tmp_path: Path) -> None:
    """restorecon cannot be asked about a file before it exists."""
    fleet["node1"].program("selinuxenabled", ":")
    fleet["node1"].program("restorecon", "echo 'restorecon: invalid file_contexts' >&2; exit 255")
    path = tmp_path / "file"
    with Hosts.of(fleet.site(), mode="apply") as hosts, pytest.raises(ApplyFailed) as failed:
        hosts.only("node1").apply([File(str(path), "new", **MINE)])
    (result,) = failed.value.result
    assert result.summary.startswith("the change was made, but is not confirmed: could not ask SELinux")
    assert path.read_text() == "new"


@contextmanager
def mounted(directory: Path, *options: str) -> Iterator[None]:
    directory.mkdir(exist_ok=True)
    if subprocess.run(["mount", *options, str(directory)], capture_output=True, check=False).returncode:
        pytest.skip("no mounts here")
    try:
        yield
    finally:
        subprocess.run(["umount", str(directory)], check=True)


@needs_root
@pytest.mark.parametrize("kind", ["another filesystem", "the same one, bound"])
@pytest.mark.parametrize("below", ["", "etc/mesos master"])
def test_the_rename_is_atomic_on_another_mount(
    host: LocalHost, tree: Path, tmp_path: Path, program: Program, kind: str, below: str
) -> None:
    (tmp_path / "source").mkdir()
    options = ["-t", "tmpfs", "tmpfs"] if kind == "another filesystem" else ["--bind", str(tmp_path / "source")]
    # Across mounts mv copies, which is not atomic; this double refuses to.
    program(
        "mv",
        "for to; do :; done; shift $(($# - 2))\n"
        '[ "$(stat -c %m "$1")" = "$(stat -c %m "${to%/*}")" ] || exit 9\nexec /bin/mv -fT "$1" "$to"',
    )
    mount = tree / "mount"
    with mounted(mount, *options):
        directory = mount / below
        directory.mkdir(parents=True, exist_ok=True)
        host.apply(File(str(directory / "zk"), "one\n", **MINE))
        host.apply(File(str(directory / "zk"), "two\n", **MINE))
        assert [path.name for path in directory.iterdir()] == ["zk"]
        assert [path.name for path in mount.iterdir()] == [(below or "zk").partition("/")[0]]
    assert Path(f"{host.state}/backup/{host.record}{directory}/zk").read_text() == "one\n"


# lines


def test_lines_keep_mode_owner_and_other_lines(host: LocalHost, tree: Path) -> None:
    path = tree / "zoo.cfg"
    path.write_bytes(
        b"tickTime=2000\r\n# \xff\xfe latin, \xc3\x85ngstr\xc3\xb6m and \x0c form feed\ndataDir=/tmp\nlast"
    )
    path.chmod(0o640)
    change = host.apply(Lines(str(path), (("dataDir=", "dataDir=/var/lib/zookeeper"), ("last", "last"))))
    assert change is not None
    assert path.read_bytes() == (
        b"tickTime=2000\r\n# \xff\xfe latin, \xc3\x85ngstr\xc3\xb6m and \x0c form feed\n"
        b"dataDir=/var/lib/zookeeper\nlast\n"
    )
    assert path.stat().st_mode & 0o7777 == 0o640
    assert "latin" in change.diff


def test_a_line_is_appended_once(host: LocalHost, tree: Path) -> None:
    path = tree / "hosts"
    path.write_text("127.0.0.1 localhost")
    for expected in ("edit", None):
        change = host.apply(one_line(str(path), "10.0.0.1 node1"))
        assert (change.summary if change else None) == expected
    assert path.read_text() == "127.0.0.1 localhost\n10.0.0.1 node1\n"


@needs_root
def test_lines_keep_an_owner_without_a_name(host: LocalHost, tree: Path) -> None:
    path = tree / "file"
    path.write_text("a=1\n")
    os.chown(path, 12345, 54321)
    host.apply(one_line(str(path), "a=2", match="a="))
    assert (path.stat().st_uid, path.stat().st_gid, path.read_text()) == (12345, 54321, "a=2\n")


def test_a_file_that_is_too_large_to_edit_is_refused(host: LocalHost, tree: Path, cap: int) -> None:
    path = tree / "file"
    path.write_bytes(b"x" * (cap + 1))
    with pytest.raises(StepFailed, match="larger than"):
        host.plan(one_line(str(path), "a"))
    path.write_bytes(b"x" * (cap - 2))
    with pytest.raises(StepFailed, match="larger than"):
        host.plan(one_line(str(path), "a"))
    path.write_bytes(b"x" * (cap - 3))
    host.apply(one_line(str(path), "a"))
    assert path.stat().st_size == cap


KEYS = st.sampled_from(["a", "bb", "c.c", "é"])
VALUES = st.text(st.characters(exclude_characters="\n", exclude_categories=["Cs"]), max_size=8)
OTHER = st.one_of(st.binary(max_size=12), KEYS.map(lambda key: f"{key}=x".encode()), VALUES.map(str.encode))


@given(
    content=st.lists(OTHER, max_size=8).map(b"\n".join),
    desired=st.dictionaries(KEYS, st.none() | VALUES, max_size=4),
)
@settings(deadline=None)
def test_only_the_given_lines_change_and_only_once(content: bytes, desired: dict[str, str | None]) -> None:
    lines = tuple((re.escape(key) + "=", "" if value is None else f"{key}={value}") for key, value in desired.items())
    step = Lines("/etc/file", lines)
    change = step.plan_on(lines_state(content), frozenset())
    after = content if change is None else change.payload.content
    assert after is not None
    assert step.plan_on(lines_state(after), frozenset()) is None
    keys = tuple(f"{key}=".encode() for key in desired)
    assert [line for line in lines_of(after) if not line.startswith(keys)] == [
        line for line in lines_of(content) if not line.startswith(keys)
    ]
    for key, value in desired.items():
        edited = [line for line in lines_of(after) if line.startswith(f"{key}=".encode())]
        assert edited == ([] if value is None else [f"{key}={value}".encode()])


def lines_of(content: bytes) -> list[bytes]:
    return content.removesuffix(b"\n").split(b"\n") if content else []


def lines_state(content: bytes) -> str:
    return ModelHost().write("/etc/file", content).facts()


# directories


def test_a_directory_is_created_with_its_parents_and_corrected(host: LocalHost, tree: Path) -> None:
    path = tree / "a" / "b c"
    host.apply(Directory(str(path), mode="1770", **MINE))
    assert (path.stat().st_mode & 0o7777, path.parent.stat().st_mode & 0o7777) == (0o1770, 0o755)
    path.chmod(0o700)
    change = host.apply(Directory(str(path), mode="0755", **MINE))
    assert change is not None
    assert change.diff == "-mode: 700\n+mode: 755\n"
    path.chmod(0o2755)  # as inherited from its parent
    host.apply(Directory(str(path), mode="0755", **MINE))
    assert path.stat().st_mode & 0o7777 == 0o755
