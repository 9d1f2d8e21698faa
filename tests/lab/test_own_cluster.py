"""An operator's own cluster, from `check` to `adopt`.

It has a group of three dependent apps from JSON files and no app of the document. Marathon asks for a password, and
the only way in is a bastion that an ssh_config names.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from rehearsal import Lab
from runbook._util.concurrency import poll
from runbook.cli import main
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.bastion import firewalled
from tests.support.lab.chapters import Journal, Operate, changed, is_settled
from tests.support.paths import CHECKOUT

pytestmark = pytest.mark.long(part="changes")

PATIENCE = 300.0
PASSWORD = "a-password-of-this-test"
FLAG = "/etc/marathon/conf/http_credentials"
APPS = ["store/db", "store/api", "store/web"]


@pytest.fixture
def without_demonstrations(operate: Operate, site: Site) -> Iterator[None]:
    with Marathon.of(site) as marathon:
        apps = [
            {**app, "id": f"/{name}", "instances": marathon.app(name)["instances"]} for name, app in site.apps.items()
        ]
        try:
            # test_by_hand.py leaves a further one on the lab
            for name in (*site.apps, *filter(marathon.find, ["test2"])):
                follow(marathon, marathon.delete(name))
            yield
        finally:
            for name in filter(marathon.find, reversed(APPS)):
                follow(marathon, marathon.delete(name, force=True))
            for app in apps:
                follow(marathon, marathon.put(app))


@pytest.fixture
def ssh_config(lab: Lab, tmp_path: Path) -> Path:
    aliases = "".join(f"Host {node.name}\n  HostName {node.address}\n" for node in lab.nodes)
    (tmp_path / "ssh_config").write_text(
        f"Host bastion\n  HostName {lab.nodes[0].address}\n  User deploy\n{aliases}"
        "Host * !bastion\n  ProxyJump bastion\n  User root\n"
        f'Host *\n  IdentityFile "{lab.directory.user_key}"\n  UserKnownHostsFile "{lab.directory.known_hosts}"\n'
    )
    return tmp_path / "ssh_config"


@pytest.fixture
def own(site: Site, ssh_config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    """The parameters of the operator."""
    small = {"cmd": "exec sleep 10000", "cpus": 0.01, "mem": 16}
    container = {"type": "DOCKER", "docker": {"image": site.images["userland"].tag}}
    group = [{"id": "api", "dependencies": ["../db"], "env": {"MODE": "live"}, **small}, {"id": "db", **small}]
    files = {
        "store.json": {"id": "/store", "apps": group},
        "front.json": {"id": "/store/web", "dependencies": ["/store/api"], "container": container, **small},
    }
    (tmp_path / "apps").mkdir()
    for name, content in files.items():
        (tmp_path / "apps" / name).write_text(json.dumps(content))
    monkeypatch.setenv("RUNBOOK_MARATHON_CREDENTIALS", f"operator:{PASSWORD}")
    marathon = {"credentials": "env:RUNBOOK_MARATHON_CREDENTIALS", "allowed_flags": ["http_credentials"]}
    aliases = {host.name: {"ssh": {"alias": host.name}} for host in site.hosts}
    file = changed(site.file, tmp_path, hosts=aliases, marathon=marathon, app_files=["apps"])
    parameters = yaml.safe_load(file.read_text()) | {"ssh": {"config": ssh_config.name}}
    del parameters["apps"]
    file.write_text(yaml.safe_dump(parameters))
    return Site.load(file)


@pytest.fixture
def password(request: pytest.FixtureRequest, lab: Lab, ask: Ask, site: Site, own: Site) -> Iterator[None]:
    """Let Marathon ask for a password, as its administrator would."""
    request.getfixturevalue(without_demonstrations.__name__)  # first, while Marathon is open

    def restart(script: str, afterwards: Site) -> None:
        for node in lab.nodes:
            ask(node, f"{script}; systemctl restart marathon")
        assert poll(lambda: is_settled(afterwards), seconds=PATIENCE)

    try:
        restart(f"echo operator:{PASSWORD} > {FLAG}", own)
        yield
    finally:
        restart(f"rm -f {FLAG}", site)


def runbook(*arguments: object, status: int = 0) -> str:
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == status, result.output
    assert PASSWORD not in result.output
    return result.stdout


def rollout(site: Site, mode: str, *options: str, status: int = 0) -> Journal:
    places = ("--notebooks", CHECKOUT / "notebooks", "--outputs", site.file.parent / "outputs")
    record = Path(runbook("rollout", site.file, "--mode", mode, *places, *options, status=status).splitlines()[-1])
    assert not [path for path in record.rglob("*.*") if PASSWORD.encode() in path.read_bytes()]
    return Journal.of(record)


def steps(journal: Journal, status: str) -> list[str]:
    return [step for _, step in journal.steps(status)]


def essentials(site: Site) -> list[object]:
    """Return what two files of one cluster must agree in. They may name a route, and further flags, differently."""
    hosts = [(host.name, host.address, host.roles, host.myid, host.slave, host.route) for host in site.hosts]
    mesos = site.mesos.model_dump(exclude={"master": {"allowed_flags", "flags"}, "slave": {"allow_cgroup_v2"}})
    return [hosts, mesos, *map(site.value, ("zookeeper", "marathon", "docker", "registry", "registry_web"))]


@pytest.mark.usefixtures("password")
def test_from_check_to_adopt(lab: Lab, ask: Ask, own: Site, ssh_config: Path, tmp_path: Path) -> None:
    labels, of_apps = [f"app /{name}" for name in APPS], ("--chapters", "4,5")
    with firewalled(lab, ask):
        assert "through SSH" in " ".join(runbook("check", own.file).split())
        assert steps(rollout(own, "plan", *of_apps), "would change") == labels
        assert steps(rollout(own, "apply"), "changed") == labels
        assert steps(rollout(own, "apply", *of_apps), "changed") == []

        runbook("adopt", "node2", "--ssh-config", ssh_config, "--to", tmp_path / "adopted.yml")
        adopted = Site.load(tmp_path / "adopted.yml")
        assert essentials(adopted) == essentials(own)
        timeout = ask(lab.nodes[0], "cat /etc/mesos-master/slave_ping_timeout || :")  # only `rolled_out` sets it
        assert adopted.mesos.master.flags == ({"slave_ping_timeout": timeout} if timeout else {})
        assert (adopted.app_order(), list(map(adopted.app_needs, APPS))) == (APPS, list(map(own.app_needs, APPS)))

        with Marathon.of(own) as marathon:
            follow(marathon, marathon.put(marathon.app("store/api") | {"env": {"MODE": "test"}}))
        for site in (own, adopted):
            (drift,) = rollout(site, "verify", *of_apps, status=3).steps("would change").values()
            assert (drift["step"], 'env.MODE: "test" -> "live"' in drift["summary"]) == ("app /store/api", True)
