"""A host's own values of parameters."""

import json
import re
from pathlib import Path

import pytest

from runbook.errors import ParameterError
from runbook.operations.collect.sources import variables
from runbook.overview.host_report import required_space
from runbook.services.docker import steps as docker
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.client import master_url, slave_url
from runbook.services.mesos.configuration import desired_master, desired_slave
from runbook.services.mesos.flags import master_flags, running_slave_flags
from runbook.services.zookeeper import steps as zookeeper
from runbook.site import Site
from runbook.site.overrides import OVERRIDABLE

ROLES = "[zookeeper, mesos_master, mesos_slave, marathon, docker]"


def site(overrides: str, more: str = "", roles: str = ROLES) -> Site:
    text = f"""name: test
hosts:
  - {{name: a, address: 192.0.2.1, roles: {ROLES}}}
  - {{name: b, address: 192.0.2.2, roles: {ROLES}, overrides: {{zookeeper.sync_limit: 9}}}}
  - name: c
    address: 192.0.2.3
    roles: {roles}
    overrides: {overrides}
{more}"""
    return Site.parse(text, Path("test.yml"))


def test_a_view_has_the_values_of_one_host_only() -> None:
    whole = site("{mesos.slave.ports: 8700-8800, zookeeper.sync_limit: 7}")
    assert whole.on("a") is whole
    assert whole.on("c") is whole.on(whole.host("c"))
    assert 8750 in whole.on("c").mesos.slave.ports
    assert whole.values_in_use("zookeeper.sync_limit") == [5, 9, 7]
    assert all(whole.on(first).on(second) == whole.on(second) for first in "abc" for second in "abc")
    assert whole.model_copy(update={"name": "copy"}).on("c").name == "copy"


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        ("{mesos.slave.workdir: /a}", "did you mean mesos.slave.work_dir?"),
        ("{mesos: {cluster: a}}", "with dots"),
        ("{mesos.slave.cpus: 2}", "set `slave.cpus` of the host"),
        ("{zookeeper.client_port: 2182}", "read_only"),
        ("{mesos.slave.work_dir: /tmp/a}", "/tmp"),
        ("{mesos.slave.port: 70000}", "70000"),
        ("{mesos.cluster: }", "no value"),
        ("{mesos.slave.port: 2181}", "already used by zookeeper.client_port on c"),
        ("{mesos.slave.ports: [8700, 8800]}", "ambiguous"),
        ("{marathon.http_port: 80}", "outside open_ports"),
        ("{marathon.version: 1.5.1-1}", "different files"),
    ],
)
def test_a_refused_override_is_one_problem_at_its_line(overrides: str, text: str) -> None:
    with pytest.raises(ParameterError) as refused:
        site(overrides)
    (problem,) = refused.value.problems
    assert (problem.line, problem.field[:18]) == (8, "hosts[2].overrides")
    assert text in str(problem)


def test_an_override_needs_its_role() -> None:
    with pytest.raises(ParameterError, match="does not have the role docker"):
        site("{docker.package: docker-ce}", roles="[zookeeper, mesos_master]")


def test_a_value_that_every_host_overrides_has_no_effect() -> None:
    host = "{name: a, address: 192.0.2.1, roles: [docker], overrides: {docker.package: docker-ce}}"
    parsed = Site.parse(f"name: t\nhosts: [{host}]\ndocker: {{package: docker}}", Path("t.yml"))
    assert [problem.field for problem in parsed.without_effect()] == ["docker.package"]


def test_an_override_gives_a_host_what_the_parameter_would() -> None:
    values = {name: f"/own/{name}" for name in OVERRIDABLE if name.endswith(("_dir", "home"))}
    values |= {name: 8000 + n for n, name in enumerate(OVERRIDABLE) if name.endswith(("port", "limit", "time"))}
    values |= {"mesos.cluster": "own", "mesos.slave.ports": "8700-8800", "docker.package": "docker-ce"}
    sections: dict = {}
    for name, value in values.items():
        *parents, key = name.split(".")
        section = sections
        for parent in parents:
            section = section.setdefault(parent, {})
        section[key] = value
    own = site(json.dumps(values))
    shared = site("{}", "".join(f"{name}: {json.dumps(section)}\n" for name, section in sections.items()))
    for read in (
        *(desired_master, master_flags, running_slave_flags, master_url, slave_url, marathon.desired, required_space),
        *(zookeeper.identity, zookeeper.settings, docker.install, docker.configured_service, Site.listening),
        lambda site, host: desired_slave(site, host, docker=True),
        lambda site, host: variables(site, host, 0, 1),
        lambda site, host: Marathon.of(site).announced(host.name),
    ):
        assert read(own, own.host("c")) == read(shared, shared.host("c"))


def test_the_guide_lists_what_a_host_may_override() -> None:
    text = (Path(__file__).parents[3] / "parameters" / "README.md").read_text().partition("a host may override")[2]
    rows = (re.findall("`(.+?)`", row) for row in text.partition("\n\n")[0].splitlines()[2:])
    assert [f"{section}.{name}" for section, *names in rows for name in names] == list(OVERRIDABLE)
