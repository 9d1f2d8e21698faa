"""The steps of an instance of Marathon: what they make of a state, and what their scripts do in real shells."""

from dataclasses import replace

import pytest

from runbook.errors import ParameterError, StepFailed
from runbook.hosts.facts.logs import LogLines, MatchingLines
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.common.daemon.steps import ConfiguredDaemon
from runbook.services.marathon.instances import steps
from runbook.services.marathon.instances.steps import CONF
from runbook.site import Site
from runbook.steps import Absent, Directory, File, Lines
from tests.support.models.daemon_settings import first_settings
from tests.support.models.daemons import install_marathon, start
from tests.support.models.host import ModelHost
from tests.support.samples.mesos_site import site

ARTIFACT = f"artifacts: {{marathon: {{file: m.rpm, sha256: '{'a' * 64}'}}}}"


def marathon_site(more: str = "") -> Site:
    return site(more=f"{ARTIFACT}\n{more}")


def files(given: Site) -> dict[str, str]:
    """The files of the first host by path, as they would be written; None of those that must not be there."""
    found = {}
    for step in first_settings(given, "marathon"):
        match step:
            case File(path=path, content=str(content)):
                found[path] = content
            case Lines(path=path, lines=lines):
                found[path] = "\n".join(line for _, line in lines)
            case Absent(path=path):
                found[path] = "(absent)"
    return found


def test_the_rpm_is_the_artifact_of_the_parameters() -> None:
    rpm = steps.install(marathon_site())
    assert (rpm.package, rpm.version, rpm.file.name) == ("marathon", "1.1.1-1.0.472.el7", "m.rpm")
    with pytest.raises(ParameterError, match="artifacts"):
        steps.install(site())


def test_the_document_s_files_and_the_address_that_it_lacks() -> None:
    zk = "198.51.100.11:2181,198.51.100.12:2181,198.51.100.13:2181"
    assert files(marathon_site()) == {
        f"{CONF}/master": f"zk://{zk}/mesos\n",
        f"{CONF}/zk": f"zk://{zk}/marathon\n",
        f"{CONF}/hostname": "198.51.100.11\n",
        f"{CONF}/http_port": "(absent)",
        "/etc/default/marathon": "LIBPROCESS_IP=198.51.100.11\n",
    }
    first, *_, last = first_settings(marathon_site(), "marathon")
    assert isinstance(first, Directory)
    assert isinstance(last, FlagDirectory)


def test_packages_from_1_5_on_are_told_by_variables() -> None:
    given = marathon_site("marathon: {version: 1.5.1-1.0.600.el7}")
    zk = "198.51.100.11:2181,198.51.100.12:2181,198.51.100.13:2181"
    (path,), (text,) = files(given).keys(), files(given).values()
    assert path == "/etc/default/marathon"
    assert text.splitlines() == [
        f"MARATHON_MASTER=zk://{zk}/mesos",
        f"MARATHON_ZK=zk://{zk}/marathon",
        "MARATHON_HOSTNAME=198.51.100.11",
        "MARATHON_HTTP_PORT=8080",
        "MARATHON_MESOS_USER=root",
        "LIBPROCESS_IP=198.51.100.11",
    ]
    assert steps.service(given, given.hosts[0]).restart_if_newer == (path,)


@pytest.mark.parametrize(
    ("version", "reads"),
    [
        ("1.1.1-1.0.472.el7", True),
        ("1.4.11-1.0.676.el7", True),
        ("1.5.0-1", False),
        ("1.11.24-1", False),
        ("2.0-1", False),
    ],
)
def test_which_packages_read_the_directory(version: str, reads: bool) -> None:
    assert steps.reads_directory(marathon_site(f"marathon: {{version: {version}}}")) is reads


def test_other_ports_are_written() -> None:
    found = files(marathon_site("marathon: {http_port: 8081, libprocess_port: 9200}"))
    assert found[f"{CONF}/http_port"] == "8081\n"
    assert found["/etc/default/marathon"] == "LIBPROCESS_IP=198.51.100.11\nLIBPROCESS_PORT=9200"


def test_it_is_restarted_when_any_of_its_files_is_newer() -> None:
    given = marathon_site()
    service = steps.service(given, given.hosts[0])
    assert set(service.restart_if_newer) == {CONF, *files(given)}
    assert (service.name, service.enabled, service.gate) == ("marathon", True, None)


def test_it_is_restarted_when_its_library_was_replaced() -> None:
    given = marathon_site()
    service = steps.service(given, given.hosts[0])
    host = start(install_marathon(ModelHost(), {"master": given.mesos_zk, "zk": given.marathon_zk}), "marathon")
    assert host.plan(service) is None
    host.given[MatchingLines] = LogLines(("7f00-7f01 r-xp 00000000 fd:00 12 /usr/lib/libmesos-0.28.1.so (deleted)",))
    assert "older than libmesos" in host.plan(service).diff


def test_the_restart_for_a_stall_activates_nothing_else(monkeypatch: pytest.MonkeyPatch) -> None:
    given = marathon_site()
    service = replace(steps.service(given, given.hosts[0]), only_if_stalled=True)
    stall, edited = {"election": ("stalled", "can be elected")}, {"configuration": ("older than zk", "current")}

    def compared(differences: dict[str, tuple[str, str]]) -> object:
        monkeypatch.setattr(ConfiguredDaemon, "compare_on", lambda *_: differences)
        return service.compare_on(ModelHost().facts(), frozenset())

    assert (compared(stall), compared(edited)) == (stall, {})
    with pytest.raises(StepFailed, match="would also change its configuration"):
        compared(stall | edited)
