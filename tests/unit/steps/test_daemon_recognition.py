"""Which daemon a unit or package is, and why yum does not find a package."""

import subprocess
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.site import Site
from runbook.steps import Package, Service
from runbook.steps.daemons import roles_of_unit
from tests.support.models.host import ModelHost
from tests.support.running.notebook_runs import SITE


@pytest.mark.parametrize(
    ("step", "roles"),
    [
        (Service("docker.socket"), "docker"),
        (Service("mesos-agent.service"), "mesos_slave"),
        (Service("marathon-lb"), ""),
        (Service("marathon", has_guards=True), ""),
        (Package("docker-ce"), "docker"),
        (Package("docker-compose"), ""),
        (Package("mesos-1.0.4-2.0.1.x86_64"), "mesos_master mesos_slave"),
        (Package("marat*"), "marathon"),
    ],
)
def test_names(step: Service | Package, roles: str) -> None:
    assert list(step.unguarded_roles(Site.load(SITE), ModelHost().facts())) == roles.split()


@pytest.mark.parametrize(
    ("words", "roles"),
    [
        ("java -cp /opt/x.jar org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg", ("zookeeper",)),
        ("java -jar /usr/bin/marathon", ("marathon",)),
        ("java -cp /opt/zookeeper.jar kafka.Kafka zk://node1/marathon", ()),
        ("docker daemon", ("docker",)),
        ("docker run redis", ()),
        ("mesos-master", ("mesos_master",)),
    ],
)
def test_a_unit_is_recognised_by_its_process(words: str, roles: tuple[str, ...]) -> None:
    host = ModelHost().run(1, "wrapper", program="/bin/sh", parent=0).run(2, *words.split(), parent=1)
    for main in (1, 2):
        assert roles_of_unit(host.unit("anything", main).facts(), "anything") == roles


def test_a_unit_is_recognised_by_its_primary_name() -> None:
    assert roles_of_unit(ModelHost().unit("alias", id="marathon.service").facts(), "alias") == ("marathon",)


@pytest.mark.parametrize(("version", "status"), [(None, 1), ("2-1", 1), ("2-1", 0)])
@pytest.mark.parametrize(
    ("file", "text", "cause"),
    [
        ("yum.conf", "[main]\n#exclude=mesos\nexclude=kernel*,\n  mes*\nx=mesos\n", "yum.conf line 4 excludes mes*"),
        ("yum.repos.d/a.repo", "[a]\nexclude = mesos\n", "a.repo line 2 excludes mesos"),
        ("yum/pluginconf.d/versionlock.list", "0:mesos-dns-1-1.*\n0:mesos-1-1.*", "version lock 0:mesos-1-1.*"),
    ],
)
def test_a_hidden_package_is_named_with_its_cause(
    tmp_path: Path, version: str | None, status: int, file: str, text: str, cause: str
) -> None:
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text(text)
    script = Package("mesos", version).script(Change("install")).replace("/etc/", "./")
    script = f"yum() {{ return {status}; }}\nrpm() {{ echo 1-1; }}\n{script}"
    ended = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    (line,) = (line for line in ended.stderr.splitlines() if line.startswith("./"))
    assert (ended.returncode, cause in line) == (1, True)
