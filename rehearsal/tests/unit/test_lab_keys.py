"""The keys and passwords of a lab, read by paramiko as runbook does."""

import stat
from pathlib import Path

import paramiko
import pytest

from rehearsal import keys
from rehearsal.directory import LabDirectory


@pytest.fixture
def directory(tmp_path: Path) -> LabDirectory:
    return LabDirectory(tmp_path / "lab")


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_a_key_is_created_once_with_its_public_line(directory: LabDirectory) -> None:
    private = keys.private_key(directory.user_key)

    assert keys.private_key(directory.user_key) == private
    assert mode(directory.user_key) == 0o600
    key = paramiko.Ed25519Key.from_private_key_file(str(directory.user_key))
    assert key.can_sign()
    assert keys.public_key(private) == f"ssh-ed25519 {key.get_base64()}"


def test_known_hosts_has_each_node_by_name_and_address(directory: LabDirectory) -> None:
    keys.write_known_hosts(directory, {"node1": "198.51.100.11", "node2": "198.51.100.12"})

    known = paramiko.HostKeys(str(directory.known_hosts))
    for name, address in (("node1", "198.51.100.11"), ("node2", "198.51.100.12")):
        expected = keys.public_key(keys.host_key(directory, name)).split()[1]
        for host in (name, address):
            entry = known.lookup(host)
            assert entry is not None
            assert entry["ssh-ed25519"].get_base64() == expected
    assert keys.host_key(directory, "node1") != keys.host_key(directory, "node2")


def test_a_password_is_created_once_and_private(directory: LabDirectory) -> None:
    password = keys.password(directory.mysql_password)

    assert len(password) >= 24
    assert keys.password(directory.mysql_password) == password != keys.password(directory.mysql_root_password)
    assert mode(directory.mysql_password) == mode(directory.mysql_root_password) == 0o600


def test_a_file_is_replaced_atomically(tmp_path: Path) -> None:
    target = tmp_path / "known_hosts"
    target.write_text("a much longer line than the new one\n")
    inode = target.stat().st_ino

    keys.write(target, b"new\n", mode=0o644)

    assert target.read_text() == "new\n"
    assert target.stat().st_ino != inode, "an open file must keep the old content"
    assert list(tmp_path.iterdir()) == [target]


def test_remove_leaves_no_key_and_no_password(directory: LabDirectory) -> None:
    keys.private_key(directory.user_key)
    for path in (directory.operator_password, directory.mysql_password, directory.mysql_root_password):
        keys.password(path)
    keys.write_known_hosts(directory, {"node1": "198.51.100.11"})

    keys.remove(directory)

    assert list(directory.path.iterdir()) == []
