"""The files of a host that a restore leaves alone, because a password or a data directory has changed."""

from pathlib import PurePosixPath

import pytest

from runbook.operations.backup.newer_settings import find_newer_setting

PASSWORD, DATA = "a password or key", "a data directory"


@pytest.mark.parametrize(
    ("name", "saved", "present", "setting"),
    [
        ("MYSQL_ROOT_PASSWORD", "otter", "heron", PASSWORD),
        ("MYSQL_ROOT_PASSWORD", "otter", "", None),
        ("htpasswd", "ops:$2y$05$a", "ops:$2y$05$b", PASSWORD),
        ("marathon", "MARATHON_HTTP_CREDENTIALS=ops:otter", "MARATHON_HTTP_CREDENTIALS=ops:heron", PASSWORD),
        ("marathon", "DB_PASSWORD=otter\nA=1", "DB_PASSWORD=otter\nA=2", None),
        ("work_dir", "/tmp/mesos", "/srv/mesos", DATA),
        ("zoo.cfg", "dataDir=/a\ntickTime=2000", "dataDir=/b\ntickTime=2000", DATA),
        ("zoo.cfg", "dataDir=/a\ntickTime=2000", "dataDir=/a\ntickTime=1", None),
        ("daemon.json", "{}", '{"graph": "/srv/docker"}', DATA),
        ("docker", 'OPTIONS=""', 'OPTIONS="-g /srv/docker"', DATA),
        ("daemon.json", '{"graph": "/srv/docker"}', "{", None),
    ],
)
def test_only_a_newer_password_or_data_directory_stays(name: str, saved: str, present: str, setting: str) -> None:
    assert find_newer_setting(PurePosixPath("/etc", name), saved.encode(), present.encode()) == setting
