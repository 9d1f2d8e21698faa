"""Files and variables with which mesos-master and Marathon would not start."""

from dataclasses import replace
from pathlib import Path

import pytest

from runbook.errors import StepFailed
from runbook.hosts.facts.system import HelpText
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER, flag_source
from tests.support.hosts.local import LocalHost
from tests.support.models.host import ModelHost
from tests.support.samples.mesos_site import site

MESOS = FlagDirectory(flag_source(MASTER))
_PACKAGING = marathon.flag_source(site())
MARATHON = FlagDirectory(_PACKAGING, _PACKAGING.options)
# the lines' form is that of stout's flags (Mesos 0.28.0, 3rdparty/libprocess/3rdparty/stout/include/stout/flags)
USAGE = "HelpText: mesos-master [options]\n  --[no-]hostname_lookup     Whether …\n  --roles=VALUE    A comma …"


def state(*names: str, variables: tuple[str, ...] = ()) -> str:
    """A host with these files in the directories of both daemons; variables are written as `NAME FILE`."""
    host = ModelHost(given={HelpText: USAGE})
    for name in names:
        host.write(f"{MESOS.source.directory}/{name}", "x\n").write(f"{MARATHON.source.directory}/{name}", "x\n")
    for name, path in map(str.split, variables):
        host.write(path, f"{host.files[path].text if path in host.files else ''}{name}=1\n")
    return host.facts()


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
    assert step.plan_on(output, frozenset()) is None


@pytest.mark.parametrize(
    ("step", "output", "message", "hint"),
    [
        (
            MESOS,
            state("ip.bak"),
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
            state("ip", variables=("IP /etc/default/mesos",)),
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
            state("http_port", variables=("MARATHON_HTTP_PORT /etc/default/marathon",)),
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
        step.plan_on(output, frozenset())
    assert message in refused.value.message
    assert hint in str(refused.value.hint)


def test_mesos_is_asked_about_flags_that_the_runbook_does_not_write() -> None:
    names = "quorum", "?no-hostname_lookup", "roles", "quorum.rpmnew", ".hidden", "hostname_lookupx", "no such flag"
    with pytest.raises(StepFailed, match=r"^/etc/mesos-master/hostname_lookupx, /etc/mesos-master/no such flag: not a"):
        MESOS.plan_on(state(*names), frozenset())


def test_mesos_ignores_an_empty_variable_and_not_an_exported_one() -> None:
    host = ModelHost().write("/etc/mesos-master/cluster", "x\n").write("/etc/default/mesos-master", "CLUSTER=\n")
    assert host.write("/etc/mesos-master/ip", "198.51.100.11\n").plan(MESOS) is None
    with pytest.raises(StepFailed, match="IP in /etc/default/mesos both set"):
        host.write("/etc/default/mesos", "export IP=198.51.100.11\n").plan(MESOS)


def test_the_directory_of_marathon_is_read_like_its_start_script_does() -> None:
    with pytest.raises(StepFailed, match=r"^/etc/marathon/conf/sub/deep, /etc/marathon/conf/with blank: not a flag"):
        MARATHON.plan_on(state("zk", "?disable_ha", ".hidden", "sub/deep", "with blank"), frozenset())
    host = ModelHost().write("/etc/default/marathon", "# MARATHON_COMMENT=1\nJAVA_OPTS=-Xmx1g\n")
    assert host.plan(MARATHON) is None
    for line in "MARATHON_ZKK=\n", " export MARATHON_ZKK=3\n":
        with pytest.raises(StepFailed, match="MARATHON_ZKK in /etc/default/marathon"):
            host.write("/etc/default/marathon", line).plan(MARATHON)


def test_leftovers_of_rpm_are_moved_to_the_backup(host: LocalHost, tmp_path: Path) -> None:
    conf = tmp_path / "conf"
    conf.mkdir()
    for name in ("zk", "zk.rpmsave", "master.rpmnew"):
        (conf / name).write_text(f"{name}\n")
    step = replace(MARATHON, source=replace(MARATHON.source, directory=str(conf), defaults=()))
    change = host.apply(step)
    assert change is not None
    assert f"-{conf}/zk.rpmsave (left by rpm; a backup is kept)\n" in change.diff
    assert [file.name for file in conf.iterdir()] == ["zk"]
    backup = tmp_path / f"state/backup/record{conf}"
    assert sorted(file.read_text() for file in backup.iterdir()) == ["master.rpmnew\n", "zk.rpmsave\n"]
