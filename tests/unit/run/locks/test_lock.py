"""The lock of a cluster: lock files, and ensembles that do not answer (tests/lab has one that does)."""

import contextlib
import fcntl
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from runbook.errors import LockHeld, LockUnavailable
from runbook.run.locks import lock, lock_files
from runbook.run.locks.holder import Holder
from runbook.run.locks.lock import SiteLock
from runbook.run.locks.lock_files import holder_of, read_holder
from runbook.site import Site
from tests.support.needs import needs_root

SITE = Path(__file__).parents[2] / "notebooks" / "site.yml"
US = Holder.here("20261124T220000Z-practice-aaaaaa")
THEIRS = Holder.here("theirs")
OTHER = """
import sys
from runbook.errors import LockHeld
from runbook.run.locks.holder import Holder
from runbook.run.locks.lock import SiteLock
from runbook.site import Site
site = Site.load(sys.argv[1])
print("ready", flush=True)
sys.stdin.readline()
try:
    with SiteLock(site, Holder.here("their-record")):
        print("held", flush=True)
        sys.stdin.readline()
except LockHeld as error:
    print(error.message, flush=True)
"""


@pytest.fixture
def site() -> Site:
    """A site whose ensemble refuses connections."""
    return Site.load(SITE)


@contextlib.contextmanager
def other_processes(count: int) -> Iterator[list[subprocess.Popen[str]]]:
    """Processes that take the lock when they read a line."""
    command = [sys.executable, "-c", OTHER, str(SITE)]
    with contextlib.ExitStack() as stack:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        processes = [stack.enter_context(subprocess.Popen(command, text=True, **pipes)) for _ in range(count)]
        stack.callback(lambda: [process.kill() for process in processes])
        assert [answer(process) for process in processes] == ["ready"] * count
        yield processes


def answer(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


def start(process: subprocess.Popen[str]) -> None:
    assert process.stdin is not None
    process.stdin.write("take it\n")
    process.stdin.flush()


@pytest.fixture
def other() -> Iterator[subprocess.Popen[str]]:
    """A process that holds the lock."""
    with other_processes(1) as (process,):
        start(process)
        assert answer(process) == "held"
        yield process


def of(tmp_path: Path, name: str, *hosts: str, zookeeper: str = "10.0.0.1") -> Site:
    """A site of this name with these hosts (`address` or `address:port`). `zookeeper` is the ensemble."""
    lines = []
    for number, host in enumerate(hosts):
        address, _, port = host.partition(":")
        role = "zookeeper" if address == zookeeper else "docker"
        lines.append(f"  - {{name: h{number}, address: {address}, roles: [{role}], ssh: {{port: {port or 22}}}}}")
    text = "\n".join([f"name: {name}", "hosts:", *lines, "zookeeper: {allow_even: true, lock_path: null}", ""])
    return Site.parse(text, tmp_path / f"{name}.yml")


def is_locked(site: Site) -> bool:
    """Whether another holder is refused."""
    try:
        with SiteLock(site, US):
            return False
    except LockHeld:
        return True


# which files are locked


def test_each_host_and_member_has_a_file(tmp_path: Path, locks: Path) -> None:
    site = of(tmp_path, "lab", "10.0.0.2:2222", "10.0.0.1")
    assert [path.name for path in lock_files.lock_files(site)] == [
        "runbook-10.0.0.1:22.lock",
        "runbook-10.0.0.1:2181.lock",
        "runbook-10.0.0.2:2222.lock",
    ]
    assert {path.parent.parent for path in lock_files.lock_files(site)} == {locks}


def test_clusters_of_the_same_name_have_separate_locks(tmp_path: Path) -> None:
    ours, theirs = of(tmp_path, "lab", "10.0.0.1"), of(tmp_path, "lab", "10.0.1.1", zookeeper="10.0.1.1")
    with SiteLock(theirs, THEIRS), SiteLock(ours, US):
        assert (holder_of(theirs), holder_of(ours)) == (THEIRS, US)


@pytest.mark.parametrize(
    "hosts",
    [
        ["10.0.0.3", "10.0.0.2", "10.0.0.1"],  # the same cluster in another order
        ["10.0.0.9", "10.0.0.3"],  # one host of it
        ["10.0.0.1:2222"],  # only the ensemble, whose member has another SSH port
    ],
)
def test_overlapping_clusters_share_a_lock(tmp_path: Path, hosts: list[str]) -> None:
    theirs, ours = of(tmp_path, "theirs", "10.0.0.1", "10.0.0.2", "10.0.0.3"), of(tmp_path, "ours", *hosts)
    with SiteLock(theirs, THEIRS):
        message = r"another rollout of site ours is running: .*, record theirs"
        with pytest.raises(LockHeld, match=message), SiteLock(ours, US):
            pass
    assert not is_locked(ours)  # released by both


def test_files_taken_before_a_refusal_are_released(tmp_path: Path) -> None:
    first, second = of(tmp_path, "first", "10.0.0.5"), of(tmp_path, "second", "10.0.0.4", "10.0.0.5")
    with SiteLock(first, THEIRS):
        assert is_locked(second)
        assert not is_locked(of(tmp_path, "third", "10.0.0.4"))


def test_name_and_address_of_a_host_share_a_lock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(name: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("10.0.0.1", 0))] if name == "node1.example" else []

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    by_name, by_address = of(tmp_path, "named", "Node1.example"), of(tmp_path, "numbered", "10.0.0.1")
    for ours, theirs in ((by_name, by_address), (by_address, by_name), (by_name, by_name)):
        with SiteLock(theirs, THEIRS):
            assert is_locked(ours)


def test_unresolvable_name_is_locked_as_a_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    site = of(tmp_path, "named", "node1.example")
    with SiteLock(site, THEIRS):
        assert is_locked(site)


@needs_root
def test_lock_file_of_another_user_can_be_taken(site: Site, locks: Path) -> None:
    """In a sticky directory that all users can write, Linux refuses O_CREAT on files of others, even to root
    (fs.protected_regular, which systemd sets), and filelock 4 refuses to lock them."""
    locks.chmod(0o1777)
    for path in lock_files.lock_files(site):
        path.write_text("")
        path.chmod(0o666)
        os.chown(path, 65534, 65534)
    with SiteLock(site, US):
        assert [read_holder(path) for path in lock_files.lock_files(site)] == [US, US]


def test_without_a_shared_directory_the_temporary_one_is_used(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RUNBOOK_LOCKS", str(tmp_path / "missing"))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert [path.parent for path in lock_files.lock_files(site)] == [tmp_path / "runbook-locks"] * 2


# the holder


def test_refusal_names_the_holder_until_it_is_killed(
    site: Site, other: subprocess.Popen[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    theirs = holder_of(site)
    assert theirs is not None
    assert (theirs.record, theirs.process, theirs.operator) == ("their-record", other.pid, US.operator)
    with pytest.raises(LockHeld) as held, SiteLock(site, US):
        pass
    holder = f"{US.operator} (process {other.pid}) since {theirs.since}, record their-record"
    assert f"another rollout of site practice is running: {holder}" in held.value.message
    for name, value in SiteLock(site, theirs).environment().items():
        monkeypatch.setenv(name, value)
    assert lock.is_inherited(site)

    other.send_signal(signal.SIGKILL)
    os.waitid(os.P_PID, other.pid, os.WEXITED | os.WNOWAIT)  # a zombie, as if its parent did not wait
    assert not lock.is_inherited(site)
    assert holder_of(site) is None
    path = lock_files.lock_files(site)[0]
    with path.open("r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert f'"process": {other.pid}' in file.read()
        with pytest.raises(LockHeld) as held, SiteLock(site, US):
            pass
    assert held.value.message == f"the lock file {path} is held by a process that did not write its name"
    assert f"fuser -v {path}" in str(held.value.hint)
    with SiteLock(site, US):
        assert holder_of(site) == US
    assert holder_of(site) is None


@pytest.mark.slow
def test_one_of_many_processes_gets_the_lock() -> None:
    with other_processes(3) as processes:
        for process in processes:
            start(process)
        answers = sorted(map(answer, processes))
    assert [text.startswith("another rollout of site practice is running") for text in answers] == [True, True, False]
    assert answers[-1] == "held"


def test_refusal_waits_for_the_name_of_the_holder(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lock_files, "NAMED", 5.0)
    path = lock_files.lock_files(site)[0]
    path.write_text("")
    with path.open("r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        writing = threading.Timer(0.1, path.write_text, [THEIRS.data()])
        writing.start()
        with pytest.raises(LockHeld, match="record theirs"), SiteLock(site, US):
            pass
        writing.join()


def test_reused_process_id_is_not_the_holder() -> None:
    assert US.running is True
    assert replace(US, started=US.started - 1).running is False


def test_processes_of_other_machines_may_be_running() -> None:
    assert replace(US, machine=US.machine.replace("pid:[", "pid:[1")).running is None  # another container
    assert replace(US, machine="elsewhere 6f8a pid:[1]").running is None
    assert Holder("ann@desk", "record", os.getpid(), "then").running is None


# kernels of a rollout


def test_kernel_inherits_the_lock_of_its_rollout(tmp_path: Path, site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    with SiteLock(site, US) as held:
        assert not lock.is_inherited(site)
        for name, value in held.environment().items():
            monkeypatch.setenv(name, value)
        assert lock.is_inherited(site)
        assert not lock.is_inherited(of(tmp_path, "more", "127.0.0.1", "10.0.0.2"))  # other hosts as well
    assert not lock.is_inherited(site)  # the rollout has ended


@pytest.mark.parametrize("value", ["", "{}", "[]", "record", '{"holder": 1, "directory": "/"}'])
def test_variable_without_a_lock_inherits_nothing(site: Site, monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    monkeypatch.setenv(lock.VARIABLE, value)
    assert not lock.is_inherited(site)


@pytest.mark.parametrize("text", ["$HOME/locks", "nas:/srv/locks"])
def test_a_directory_of_locks_that_is_no_local_path_is_refused(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setenv("RUNBOOK_LOCKS", text)
    with pytest.raises(LockUnavailable, match=r"^RUNBOOK_LOCKS: "):
        lock_files._ensure_lock_directory()
