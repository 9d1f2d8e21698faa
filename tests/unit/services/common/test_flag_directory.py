"""Files and variables with which mesos-master and Marathon would not start."""

from __future__ import annotations

from pathlib import Path

import pytest
from drift_host import DriftHost, Rooted
from local_host import PRESENT, LocalHost
from mesos_site import site

from runbook.errors import StepFailed
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.marathon import steps as marathon
from runbook.services.mesos.flags import MASTER
from runbook.services.mesos.steps import flag_directory

MESOS = flag_directory(MASTER)
MARATHON = next(step for step in marathon.settings(site(), site().hosts[0]) if isinstance(step, FlagDirectory))


def state(*names: str, unknown: str = "", variables: tuple[str, ...] = ()) -> str:
    """The output of the probe; variables are written as `NAME FILE`."""
    lines = [f"file={name}" for name in names] + [f"variable={variable}" for variable in variables]
    return "\n".join([*lines, *([f"unknown={unknown}"] if unknown else [])])


@pytest.mark.parametrize(
    ("step", "output"),
    [
        (MESOS, state("quorum", "?no-hostname_lookup", "roles")),
        (MESOS, state("quorum", variables=("PORT /etc/default/mesos-master", "ULIMIT /etc/default/mesos"))),
        (MARATHON, state()),
        (MARATHON, state("master", "zk", "hostname")),
        (MARATHON, state("?disable_ha", "zk_max_versions", "mesos_role")),
        (MARATHON, state("zk", variables=("MARATHON_TASK_LAUNCH_TIMEOUT /etc/default/marathon",))),
        (MARATHON, state("zk", variables=("MARATHON_APP_ID /etc/default/marathon", "JAVA_OPTS /etc/default/marathon"))),
    ],
)
def test_flags_that_the_program_knows_are_left_alone(step: FlagDirectory, output: str) -> None:
    assert step.plan(output) is None


@pytest.mark.parametrize(
    ("step", "output", "message", "hint"),
    [
        (
            MESOS,
            state("ip.bak", unknown="ip.bak"),
            "/etc/mesos-master/ip.bak: not a flag",
            "mv /etc/mesos-master/ip.bak",
        ),
        (
            MESOS,
            state("port", variables=("PORT /etc/default/mesos-master",)),
            "/etc/mesos-master/port and PORT in /etc/default/mesos-master both set --port",
            "remove /etc/mesos-master/port: the runbook sets PORT",
        ),
        (
            MESOS,
            state(variables=("IP /etc/default/mesos",)),
            "/etc/mesos-master/ip and IP in /etc/default/mesos both set --ip",
            "remove IP from /etc/default/mesos",
        ),
        (
            MARATHON,
            state("zk", "zk.bak"),
            "/etc/marathon/conf/zk.bak: not a flag",
            "mv /etc/marathon/conf/zk.bak /root/",
        ),
        (MARATHON, state("old/zk"), "/etc/marathon/conf/old/zk: not a flag", "mv"),
        (MARATHON, state("a~", "b c"), "/etc/marathon/conf/a~, /etc/marathon/conf/b c: not a flag", "mv"),
        (
            MARATHON,
            state(variables=("MARATHON_ZKK /etc/default/marathon",)),
            "MARATHON_ZKK in /etc/default/marathon: not a flag",
            "remove MARATHON_ZKK",
        ),
        (
            MARATHON,
            state(variables=("MARATHON_HTTP_PORT /etc/default/marathon",)),
            "/etc/marathon/conf/http_port and MARATHON_HTTP_PORT in /etc/default/marathon both set --http_port",
            "remove MARATHON_HTTP_PORT",
        ),
        (
            MARATHON,
            state("mesos_role", variables=("MARATHON_MESOS_ROLE /etc/default/marathon",)),
            "/etc/marathon/conf/mesos_role and MARATHON_MESOS_ROLE in /etc/default/marathon both set --mesos_role",
            "or remove the file",
        ),
    ],
)
def test_flags_that_keep_the_program_from_starting_are_refused(
    step: FlagDirectory, output: str, message: str, hint: str
) -> None:
    with pytest.raises(StepFailed) as refused:
        step.plan(output)
    assert message in refused.value.message
    assert hint in str(refused.value.hint)


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path) -> DriftHost:
    return DriftHost(LocalHost(request.param, tmp_path / "var/lib/runbook"), tmp_path)


def test_mesos_is_asked_about_flags_that_the_runbook_does_not_write(host: DriftHost) -> None:
    # the lines' form is that of stout's flags (Mesos 0.28.0, 3rdparty/libprocess/3rdparty/stout/include/stout/flags)
    usage = "Usage: mesos-master [options]\n  --[no-]hostname_lookup     Whether …\n  --roles=VALUE    A comma …"
    program = host.root / "bin/mesos-master"
    program.write_text(f"#!/bin/sh\ncat <<'END' >&2\n{usage}\nEND\nexit 1\n")
    program.chmod(0o755)
    for name in (
        "quorum",
        "?no-hostname_lookup",
        "roles",
        "quorum.rpmnew",
        ".hidden",
        "hostname_lookupx",
        "no such flag",
    ):
        host.file(f"/etc/mesos-master/{name}", "x\n")
    host.file("/etc/default/mesos", "export IP=198.51.100.11\n")
    host.file("/etc/default/mesos-master", "PORT=8150\nZK=`cat /etc/mesos/zk`\nCLUSTER=\n")
    assert host.state(MESOS).splitlines() == [
        "file=?no-hostname_lookup",
        "file=hostname_lookupx",
        "unknown=hostname_lookupx",
        "file=no such flag",
        "unknown=no such flag",
        "file=quorum",
        "file=quorum.rpmnew",
        "file=roles",
        "variable=IP /etc/default/mesos",
        "variable=PORT /etc/default/mesos-master",
        "variable=ZK /etc/default/mesos-master",
    ]


def test_the_directory_of_marathon_is_read_like_its_start_script_does(host: DriftHost) -> None:
    assert host.state(MARATHON) == ""
    for name in ("zk", "?disable_ha", ".hidden", "sub/deep", "with blank"):
        host.file(f"/etc/marathon/conf/{name}", "x\n")
    text = "# MARATHON_COMMENT=1\nJAVA_OPTS=-Xmx1g\nMARATHON_MESOS_ROLE=\n export MARATHON_MAX_APPS=3\n"
    host.file("/etc/default/marathon", text)
    assert host.state(MARATHON).splitlines() == [
        *("file=?disable_ha", "file=sub/deep", "file=with blank", "file=zk"),
        *(
            f"variable={name} /etc/default/marathon"
            for name in ("JAVA_OPTS", "MARATHON_MESOS_ROLE", "MARATHON_MAX_APPS")
        ),
    ]


def test_leftovers_of_rpm_are_moved_to_the_backup(host: DriftHost) -> None:
    for name in ("zk", "zk.rpmsave", "master.rpmnew"):
        host.file(f"/etc/marathon/conf/{name}", f"{name}\n")
    change = host.shell.apply(Rooted(MARATHON, host.root))
    assert change is not None
    assert "-/etc/marathon/conf/zk.rpmsave (left by rpm; a backup is kept)\n" in change.diff
    assert [file.name for file in (host.root / "etc/marathon/conf").iterdir()] == ["zk"]
    backup = host.root / f"var/lib/runbook/backup/record{host.root}/etc/marathon/conf"
    assert sorted(file.read_text() for file in backup.iterdir()) == ["master.rpmnew\n", "zk.rpmsave\n"]
