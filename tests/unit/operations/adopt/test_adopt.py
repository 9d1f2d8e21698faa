"""Parameters that are read from hosts, mistakes of the document in what they report, and the file that is written."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.files import RealPath
from runbook.hosts.facts.packages import PackageVersion, RpmFile
from runbook.operations.adopt.adoption import _report_unread_parts, accepted
from runbook.operations.adopt.apps import ASSIGNED, adopted, definition_of
from runbook.operations.adopt.differences import findings_of
from runbook.operations.adopt.discovery import Access, unique_names
from runbook.operations.adopt.draft import Draft
from runbook.operations.adopt.member import MemberSurvey
from runbook.operations.adopt.mistakes import mistakes
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.survey import HostSurvey, zookeeper_url
from runbook.operations.adopt.workload import MarathonWorkload
from runbook.overview.comparison import compared_sections
from runbook.secrets import references
from runbook.services.marathon.definitions import differences
from runbook.services.zookeeper.process import OWN_UNIT, UNIT
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.hosts.loopback import Fleet
from tests.support.models.adopted_hosts import PRELIMINARY, Edit, apps, discovery, replacing
from tests.support.models.containers import without_docker
from tests.support.models.docker import HUNG, silenced
from tests.support.models.host import ModelHost, on_models
from tests.support.models.system import networked

PATH = Path("/srv/test.yml")
IMAGES = f"""
images:
  mysql: {{tag: "mysql:5.7.13", file: images/mysql.tar, sha256: "{"0" * 64}"}}
  registry: {{tag: "registry:2.3.0", file: images/registry.tar, sha256: "{"0" * 64}"}}
  registry_web: {{tag: "hyper/docker-registry-web:v0.0.4", file: images/registry_web.tar, sha256: "{"0" * 64}"}}
docker: {{version: 1.11.1-1.el7.centos}}
"""
MEMBER = "zookeeper, mesos_master, mesos_slave, marathon, docker"
DEFAULTS = f"""
name: test
hosts:
  - {{name: node1, address: 198.51.100.11, roles: [{MEMBER}, registry, registry_web]}}
  - {{name: node2, address: 198.51.100.12, roles: [{MEMBER}]}}
  - {{name: node3, address: 198.51.100.13, roles: [{MEMBER}]}}
"""
OTHERS = f"""
name: test
hosts:
  - {{name: node1, address: 198.51.100.11, roles: [{MEMBER}, registry, registry_web],
     slave: {{mem: 1536, attributes: {{rack: r1}}}}}}
  - {{name: node2, address: 198.51.100.12, roles: [{MEMBER}], myid: 7}}
  - {{name: node3, address: 198.51.100.13, roles: [{MEMBER}], myid: 3, slave: {{attributes: {{rack: r2}}}}}}
  - {{name: node4, address: 198.51.100.14, roles: [zookeeper, mesos_slave, docker], observer: true}}
  - {{name: node5, address: 198.51.100.15, roles: [mesos_slave, docker]}}
ssh: {{user: deploy, become: sudo, become_password: "env:RUNBOOK_SUDO", key: /srv/key, known_hosts: /srv/known}}
zookeeper: {{data_dir: /data 1/zookeeper, pid_dir: /run 1/zookeeper, client_port: 2182, tick_time: 3000,
  home: /opt 1/zookeeper-3, log_dir: /data 1/zookeeper - logs, settings: {{autopurge.purgeInterval: 24}}}}
mesos:
  version: 0.28.3-2.0.1
  zk_path: /other/mesos
  cluster: it's a cluster
  master: {{port: 8151, work_dir: /data 1/mesos}}
  slave: {{cpus: 2, mem: 768, ports: "[8500-8550]", containerizers: docker, attributes: {{os: centos}}}}
syslog: {{config: /etc/rsyslog.d/30-mesos.conf, log_dir: /data 1/log, programs: [mesos-master, mesos-slave]}}
marathon: {{http_port: 8280, zk_path: /other/marathon, libprocess_port: 9190}}
mysql: {{mem: 2048, user: shop, database: shop, volume: /data 1/mysql, host: node2}}
registry_web: {{variables: url, port: 8701}}
registry: {{port: 8700, data_dir: /data 1/registry, delete_enabled: false, container: images}}
apps:
  hello: {{cmd: "true", instances: 4, cpus: 0.1, mem: 16}}
  centos-marathon: {{cmd: "true", instances: 1, cpus: 0.1, mem: 16}}
  group/shop: {{cmd: "./shop", instances: 2, cpus: 1, mem: 64, env: {{MODE: fast}}, constraints: [[hostname, UNIQUE]]}}
"""


def read(site: Site, running: list[dict[str, Any]] | None = None, **changes: Edit) -> Draft:
    ssh = site.ssh if site.ssh.user != "root" else None
    access = Access("deploy", 22, Path("/srv/key"), Path("/srv/known"), "env:RUNBOOK_SUDO") if ssh else Access()
    return parameters(discovery(site, **changes), access, "test", apps(site) if running is None else running)


@pytest.mark.parametrize("text", [DEFAULTS, OTHERS], ids=["defaults", "everything else"])
def test_parameters_are_read_back_from_the_hosts_they_made(text: str) -> None:
    more = "" if "mysql:" in text else "mysql: {host: node1}\n"
    site = Site.parse(text + IMAGES + more + "improvements: {libprocess_ip: true, drills: false}", PATH)
    draft = read(site)
    written, adopted_site = accepted(draft, PATH)
    assert adopted_site.to_json() == site.to_json()
    assert draft.findings == []
    if text is DEFAULTS:
        keys = ["apps", "docker", "hosts", "images", "improvements", "mysql", "name"]
        assert sorted(draft.data) == keys
        assert "work_dir" not in written
        assert f"#     file: packages/marathon.rpm\n#     sha256: '{'a' * 64}'\n" in written


@pytest.mark.parametrize("running", [[], [{"id": "/shop", "cmd": "./shop", "instances": 1, "cpus": 1, "mem": 64}]])
def test_no_app_is_added_that_the_cluster_does_not_have(running: list[dict[str, Any]]) -> None:
    _, site = accepted(read(Site.parse(DEFAULTS + IMAGES, PATH), running), PATH)
    assert [f"/{name}" for name in site.apps] == [app["id"] for app in running]


def causes(findings: list[Finding]) -> set[str]:
    return {finding.cause for finding in findings}


def test_mistakes_of_the_document_are_named_with_their_sections() -> None:
    def as_documented(host: ModelHost) -> None:
        del host.files["/etc/mesos-slave/containerizers"], host.files["/etc/mesos-slave/work_dir"]
        replacing({"ports:[8401-8599,8601-9100]": "ports:[8400-9100]", "LIBPROCESS_IP": "OTHER"})(host)
        registry, web = (host.facts().need(InspectedContainer(name)).inspected for name in ("registry", "registry-web"))
        registry["Config"] = {"Image": "registry:latest", "Env": ["REGISTRY_STORAGE_DELETE_ENABLED=false"]}
        web["Name"] = "/jolly_hopper"

    draft = read(Site.parse(DEFAULTS + IMAGES, PATH), node1=as_documented)
    assert {finding.cause.partition(":")[0] for finding in mistakes(draft)} == {"5", "3.2", "7.3", "8.2"}
    assert draft.data["improvements"]["libprocess_ip"] is False
    assert draft.data["registry"] == {"delete_enabled": False}
    assert draft.data["registry_web"] == {"container": "jolly_hopper"}
    assert "7.1: an image without a version" in causes(draft.findings)


def test_ports_of_services_are_taken_out_of_those_for_tasks() -> None:
    documented = replacing({"ports:[8401-8599,8601-9100]": "ports:[8400-9100]"})
    draft = read(Site.parse(DEFAULTS + IMAGES, PATH), node1=documented, node2=documented, node3=documented)
    assert draft.data["mesos"] == {"slave": {"ports": "[8400-9100]"}}
    assert draft.entry("node1")["overrides"] == {"mesos.slave.ports": "[8401-8599,8601-9100]"}  # it has the registry
    (finding,) = draft.findings
    assert (finding.cause, finding.evidence[:10]) == ("3.3: slaves offer the ports of services", "8400, 8600")


def test_a_host_that_differs_keeps_its_value() -> None:
    draft = read(Site.parse(DEFAULTS + IMAGES, PATH), node3=replacing({"5051": "5052"}))
    assert (draft.entry("node3")["overrides"], draft.findings) == ({"mesos.slave.port": 5052}, [])


@pytest.mark.parametrize(
    ("edit", "cause"),
    [
        ({"clientPort=2181": "clientPort=2182"}, "zookeeper.client_port is 2182"),
        ({"dataDir=/var/lib": "dataDir=/tmp"}, "zookeeper.data_dir: "),
    ],
)
def test_a_host_whose_value_is_no_override_becomes_read_only(edit: dict[str, str], cause: str) -> None:
    text, site = accepted(read(Site.parse(DEFAULTS + IMAGES, PATH), node3=replacing(edit)), PATH)
    assert [host.read_only for host in site.hosts] == [False, False, True]
    assert f"# {cause}" in text


def test_a_slave_without_docker_gets_none() -> None:
    plain = "  - {name: node4, address: 198.51.100.14, roles: [mesos_slave],"
    plain += " overrides: {mesos.slave.containerizers: mesos}}"
    site = Site.parse(DEFAULTS + plain + IMAGES, PATH)
    assert accepted(read(site, node4=without_docker), PATH)[1].host("node4") == site.host("node4")


def test_host_that_does_not_answer_keeps_the_roles_that_others_report() -> None:
    site = Site.parse(DEFAULTS + IMAGES, PATH)
    found = discovery(site)
    del found.surveys[2]
    found.announce(["198.51.100.13"], "mesos_master")
    found.announce(["198.51.100.13"], "mesos_slave")
    assert found.unsurveyed() == ["198.51.100.13"]
    hosts = parameters(found, Access(), "test", []).data["hosts"]
    roles = ["zookeeper", "mesos_master", "mesos_slave", "docker"]
    assert hosts[2] == {"name": "198-51-100-13", "address": "198.51.100.13", "roles": roles, "read_only": True}


def test_values_that_parameters_refuse_become_findings() -> None:
    default = replacing({"/var/lib/mesos": "/tmp/mesos"})
    app = {"id": "/shop", "cmd": "one\x00two", "instances": 1}
    draft = read(Site.parse(DEFAULTS + IMAGES, PATH), [app], node1=default, node2=default, node3=default)
    _, site = accepted(draft, PATH)
    assert site.mesos.slave.work_dir == "/var/lib/mesos"
    assert "shop" not in site.apps
    refused = [finding.evidence for finding in draft.findings if "cannot express" in finding.cause]
    assert sorted(evidence.partition(":")[0] for evidence in refused) == ["apps.shop.cmd"]  # `as_found` gets work_dir


def test_the_user_and_the_unit_of_zookeeper_are_read() -> None:
    site = Site.parse(DEFAULTS + IMAGES, PATH)

    def with_unit(host: ModelHost) -> None:
        host.processes[77] = replace(host.processes[77], user="zk")
        host.write(f"/etc/systemd/system/multi-user.target.wants/{UNIT}", f"{OWN_UNIT}\n")

    changes = {host.name: with_unit for host in site.hosts}
    assert read(site, None, **changes).data["zookeeper"] == {"user": "zk", "start_at_boot": True}
    del changes["node1"]
    assert "zookeeper" not in read(site, None, **changes).data, "each member keeps its own"


def test_members_in_a_dynamic_file_are_read() -> None:
    site = Site.parse(DEFAULTS + IMAGES, PATH)
    lines = "".join(f"server.{n}=198.51.100.1{n}:2888:3888:participant;2181\n" for n in (1, 2, 3))
    static = "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/var/lib/zookeeper\ndynamicConfigFile=/x\n"

    def dynamic(host: ModelHost) -> None:
        host.write("/etc/zookeeper/conf/zoo.cfg", static).write("/x", lines)

    draft = read(site, [], node1=dynamic, node2=dynamic, node3=dynamic)
    assert "zookeeper" not in draft.data
    assert "myid" not in draft.data["hosts"][0]


@pytest.mark.parametrize("ids", [(1001, 1002, 1003), (0, 1, 2)])
def test_the_ids_of_a_working_ensemble_are_kept(ids: tuple[int, ...]) -> None:
    lines = "".join(f"server.{myid}=198.51.100.1{n}:2888:3888\n" for n, myid in enumerate(ids, start=1))

    def numbered(host: ModelHost) -> None:
        host.write("/etc/zookeeper/conf/zoo.cfg", f"dataDir=/var/lib/zookeeper\n{lines}")

    draft = read(Site.parse(DEFAULTS + IMAGES, PATH), [], node1=numbered, node2=numbered, node3=numbered)
    assert tuple(host.myid for host in Site.parse(json.dumps(draft.data), PATH).hosts) == ids


def test_differences_name_the_hosts_that_share_them() -> None:
    changed, failed = Status.WOULD_CHANGE, Status.FAILED
    results = [StepResult(f"node{n}", "file /x", changed, "edit", "-a\n+b\n") for n in (1, 2)]
    results += [StepResult("node1", "y", failed, "it is broken\n  hint: mend it"), StepResult("node2", "y", Status.OK)]
    findings = [*findings_of("2.1", ApplyResult("", Mode.VERIFY, tuple(results)))]
    accept = "let a rollout make this change, or correct the parameters"
    assert findings == [
        Finding("node1, node2", "2.1: file /x", "edit\n-a\n+b", accept),
        Finding("node1", "2.1: y", "it is broken", "mend it"),
    ]


def test_a_site_without_slaves_has_none_compared() -> None:
    site = Site.parse(DEFAULTS + IMAGES, PATH)
    hosts = tuple(host.model_copy(update={"roles": ("zookeeper",)}) for host in site.hosts)
    assert "3.2" not in dict(_calls(site.model_copy(update={"hosts": hosts}), Mock(), {}))


def _calls(site, hosts, skipped):
    return [(section.number, section.call) for section in compared_sections(site, hosts, skipped)]


def test_the_container_of_a_registry_with_tls_is_compared(monkeypatch: pytest.MonkeyPatch) -> None:
    tls = "registry: {security: tls, tls: {certificate: c.pem, key: k.pem, ca: ca.pem}}\n"
    site, apply = Site.parse(DEFAULTS.replace(", registry_web", "") + IMAGES + tls, PATH), Mock()
    monkeypatch.setattr(Hosts, "apply", apply)
    dict(_calls(site, Hosts(site, site.hosts, Mode.VERIFY), {}))["7.3"]()
    assert "container registry" in [step.label for step in apply.call_args.args[0]]


def test_a_member_is_compared_with_what_its_process_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    site, member, service = Site.parse(DEFAULTS + IMAGES, PATH), Mock(problem=""), Mock()
    hosts = Hosts(site, site.hosts, Mode.VERIFY)
    monkeypatch.setattr("runbook.services.zookeeper.daemon.running_members", lambda *_: {"node1": member})
    monkeypatch.setattr("runbook.services.zookeeper.daemon.service", service)
    monkeypatch.setattr(Hosts, "take_turns", lambda _, steps, *more: steps(site.hosts[0]))
    next(call for section, call in _calls(site, hosts, {}) if section == "1.2")()
    assert service.call_args.args == (site, member.settings())


# apps


SHOP = {"id": "/group/shop", "cmd": "./shop", "instances": 1, "cpus": 1, "mem": 64}


def test_secrets_in_apps_become_references() -> None:
    app = {**SHOP, "env": {"DB_PASSWORD": "hunter22", "DB": "postgres://shop:hunter22@db/shop", "MODE": "fast"}}
    result = adopted([app], {})
    assert result.apps["group/shop"]["env"] == {
        "DB_PASSWORD": {"secret": "env:RUNBOOK_GROUP_SHOP_DB_PASSWORD"},
        "DB": {"secret": "env:RUNBOOK_GROUP_SHOP_DB"},
        "MODE": "fast",
    }
    assert "hunter22" not in str(result)


@pytest.mark.parametrize(
    "place",
    [{"cmd": "./shop --password hunter22"}, {"args": ["--password", "hunter22"]}, {"labels": {"TOKEN": "hunter22"}}],
)
def test_secrets_outside_the_environment_become_references(place: dict[str, Any]) -> None:
    result = adopted([SHOP | place], {})
    assert len([*references(result.apps["group/shop"])]) == 1
    assert "hunter22" not in str(result)
    assert "a secret in the definition of an app" in causes(result.findings)


@pytest.mark.parametrize(
    ("slaves", "host"), [({}, None), ({"b": "node2"}, "node2"), ({"a": "node1", "b": "node2"}, "node2")]
)
def test_host_of_mysql_is_named_unless_unknown(slaves: dict[str, str], host: str | None) -> None:
    app = SHOP | {"id": "/mysql", "container": {"docker": {"image": "mysql:5"}}}
    assert adopted([app | {"constraints": [["hostname", "CLUSTER", "b"]]}], slaves).mysql["host"] == host


UNTIED = "6.2: MySQL is not tied to the host of its data"
UNKNOWN_HOST = "6.2: the host of MySQL's data is not known"


@pytest.mark.parametrize(
    ("running_on", "tied", "host", "doubts"),
    [
        (["c"], "", "node3", [UNTIED]),
        (["a"], "", "node1", [UNTIED]),  # also the first slave: another order of the hosts must not move it
        (["node3.example.org"], "", "node3", [UNTIED]),
        (["c"], "a", "node3", []),  # a deployment that has not ended
        ([], "", None, [UNTIED, UNKNOWN_HOST]),
        (["a", "c"], "", None, [UNTIED, UNKNOWN_HOST]),
    ],
)
def test_host_of_mysql_is_where_its_task_runs(
    running_on: list[str], tied: str, host: str | None, doubts: list[str]
) -> None:
    docker = {"image": "mysql:5", "parameters": [{"key": "volume", "value": "/data/db:/var/lib/mysql"}]}
    app = SHOP | {"id": "/mysql", "container": {"docker": docker}, "tasks": [{"host": name} for name in running_on]}
    result = adopted([app | {"constraints": [["hostname", "CLUSTER", tied]]}], {"a": "node1", "c": "node3"})
    assert result.mysql["host"] == host
    assert [finding.cause for finding in result.findings if finding.cause in (UNTIED, UNKNOWN_HOST)] == doubts


@pytest.mark.parametrize(("volume", "env"), [("/srv/db", {}), ("named", {"MYSQL_RANDOM_ROOT_PASSWORD": "yes"})])
def test_a_mysql_that_no_backup_dumps_is_named(volume: str, env: dict[str, str]) -> None:
    docker = {"image": "mariadb:10", "parameters": [{"key": "volume", "value": f"{volume}:/var/lib/mysql"}]}
    result = adopted([SHOP | {"container": {"docker": docker}, "env": env}], {})
    assert "6: a MySQL among the apps" in [finding.cause for finding in result.findings]


def test_the_only_mysql_is_recognised_under_any_id() -> None:
    docker = {"image": "mysql:5", "parameters": [{"key": "volume", "value": "/srv/db:/var/lib/mysql"}]}
    app = SHOP | {"id": "/shop/db", "container": {"docker": docker}, "env": {"MYSQL_ROOT_PASSWORD_FILE": "/run/root"}}
    assert adopted([app], {}).mysql["app"] == "shop/db"
    two = adopted([app, app | {"id": "/other"}], {})
    assert two.mysql == {}
    assert "6: a MySQL among the apps" in causes(two.findings)


def test_mysql_as_in_the_document() -> None:
    docker = {"image": "mysql", "network": "BRIDGE", "portMappings": [{"containerPort": 3306, "hostPort": 0}]}
    environment = {"MYSQL_ROOT_PASSWORD": "password", "MYSQL_USER": "test", "MYSQL_DB": "BucketList"}
    app = {"id": "/mysql", "cpus": 0.5, "mem": 1024, "instances": 1, "env": environment}
    result = adopted([{**app, "container": {"type": "DOCKER", "docker": docker}}], {})
    assert "database" not in result.mysql
    assert result.images == {"mysql": "mysql"}
    assert sum(finding.cause.startswith("6.2: ") for finding in result.findings) == 3


@pytest.mark.parametrize("version", ["1.1.1", "1.4.13", "1.6.590", "1.11"])
def test_definition_is_the_app_that_runs(version: str) -> None:
    path = Path(__file__).parents[3] / "payloads" / "marathon" / version / "apps.json"
    for app in json.loads(path.read_text())["apps"]:
        definition = definition_of(app)
        assert differences({"id": app["id"], **definition}, app) == []
        assert not {"backoffFactor", "executor", "version"} & definition.keys()
        assert not any(port in ASSIGNED for port in definition.get("ports", ()))


# names and addresses


def test_names_fit_into_parameters() -> None:
    names = ["A5-302-NF8460M3-154", "a_b", "a.b", "", "a-b"]
    assert unique_names(names) == ["a5-302-nf8460m3-154", "a-b", "a-b-again-1", "host", "a-b-again-2"]


def test_zookeeper_url() -> None:
    assert zookeeper_url("zk://user:word@a:2181,b:2182/mesos") == (("a:2181", "b:2182"), "/mesos")
    assert zookeeper_url("zk://a/mesos/x/") == (("a:2181",), "/mesos/x")
    assert zookeeper_url("") is None


# the survey


def test_the_survey_reads_the_files_of_a_host() -> None:
    host = networked(without_docker(), "198.51.100.11").install("marathon", "1.1.1-1")
    host.given[RpmFile] = PackageVersion("marathon", "1.1.1-1")
    files = {
        "/etc/mesos/zk": "zk://198.51.100.11:2181,198.51.100.12:2181/mesos\n",
        "/etc/rsyslog.d/mesos.conf": "if $programname == 'mesos-master' then stop\n",
        "/etc/zookeeper/conf/zoo.cfg": "dataDir = /var/lib/zookeeper\r\ndynamicConfigFile=/etc/dynamic\n",
        "/etc/dynamic": "server.3=198.51.100.13:2888:3888:observer;2181\n",
        "/var/lib/zookeeper/myid": "3\n",
        "/var/lib/runbook/artifacts/0/marathon.rpm": "",
    }
    for path, content in files.items():
        host.write(path, content)
    host.write("/usr/hdp/2.4/zookeeper/bin/zkServer.sh", "", mode=0o755)
    read = HostSurvey.read(PRELIMINARY, "198.51.100.11", host.facts())
    assert read.ensemble == (("198.51.100.11:2181", "198.51.100.12:2181"), "/mesos")
    assert read.packages == {"marathon": "1.1.1-1"}
    assert [rpm[1:] for rpm in read.rpms] == [("marathon", "1.1.1-1", "/var/lib/runbook/artifacts/0/marathon.rpm")]
    assert list(read.rules) == ["/etc/rsyslog.d/mesos.conf"]
    assert read.member.config.servers == {"server.3": "198.51.100.13:2888:3888:observer;2181"}
    assert (read.member.myid, read.member.homes) == ("3", ("/usr/hdp/2.4/zookeeper",))
    assert read.has(read.hostname)
    assert read.has("127.0.0.1")


def test_the_home_of_zookeeper_may_be_above_its_configuration() -> None:
    home = "/opt/zookeeper/current"
    host = ModelHost(given={RealPath("/etc/zookeeper/conf"): f"{home}/conf"})
    host.write("/etc/zookeeper/conf/zoo.cfg", "").write(f"{home}/bin/zkServer.sh", "", mode=0o755)
    assert MemberSurvey.read(host.facts()).homes == (home,)


def test_containers_that_cannot_be_read_are_named() -> None:
    (finding,) = _report_unread_parts(
        discovery(Site.parse(DEFAULTS + IMAGES, PATH), node1=silenced), MarathonWorkload()
    )
    assert (finding.subject, finding.cause) == ("198.51.100.11", "the containers could not be read")
    assert HUNG.cause in finding.evidence


# the command


def command(fleet: Fleet, *options: str) -> Result:
    server = fleet["node1"]
    given = ["--port", str(server.port), "--key", str(fleet.directory / "id"), "--known-hosts", str(fleet.known_hosts)]
    return CliRunner().invoke(main, ["adopt", server.address, *given, *options])


def test_host_without_a_cluster_is_refused(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: networked(without_docker(), "198.51.100.11"))
    output = fleet.directory / "adopted.yml"
    result = command(fleet, "--to", str(output))
    assert (result.exit_code, output.exists()) == (1, False)
    assert "neither ZooKeeper nor Mesos, Marathon or Docker runs there" in result.output


def test_host_that_refuses_the_login_is_named(fleet: Fleet) -> None:
    fleet.know([])
    result = command(fleet)
    assert result.exit_code == 1
    assert f"no host answered\n  {fleet['node1'].address}: " in result.output


def test_existing_file_is_kept(fleet: Fleet) -> None:
    result = command(fleet, "--to", str(fleet.known_hosts))
    assert (result.exit_code, "the file exists" in result.output) == (1, True)
