"""The export asks the slaves and the registry for what no definition states."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab
from rehearsal.waiting import until
from runbook.export import run
from runbook.export.model import ImageFacts
from runbook.export.reading import sources
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.registry.client import Registry
from runbook.site import Site

pytestmark = [pytest.mark.long(part="export"), pytest.mark.usefixtures("operate")]

FACTS = ImageFacts("/tmp", "1000", ((7311, "tcp"),), ("/data",))
LOCAL = "survey:1"
BUILD = """set -e
container=$(docker create {base} true)
docker commit -c 'WORKDIR /tmp' -c 'USER 1000' -c 'EXPOSE 7311' -c 'VOLUME /data' "$container" {local}
docker rm "$container"
docker tag {local} {pushed}
docker push {pushed}
"""


@pytest.fixture
def pushed(lab: Lab, site: Site) -> Iterator[str]:
    """An image in the registry, which the first node also has as LOCAL."""
    name = f"{site.registry_address}/{LOCAL}"
    built = lab.exec(lab.nodes[0], BUILD.format(base=site.image("userland").tag, local=LOCAL, pushed=name))
    assert built.status == 0, built.stderr
    yield name
    lab.exec(lab.nodes[0], f"docker rmi -f {LOCAL} {name}")
    with Registry.of(site) as registry:
        registry.delete("survey", registry.digest("survey", "1"))


@pytest.fixture
def apps(site: Site, pushed: str) -> Iterator[None]:
    definitions = {
        "/survey-fixed": {"cmd": "exec env -i httpd -f -p 7311", "container": {"docker": {"image": LOCAL}}},
        "/survey-offered": {"cmd": "nc -lk $(printenv PORT0)"},
        "/survey-stopped": {"cmd": "true", "instances": 0, "container": {"docker": {"image": pushed}}},
    }
    common = {"cpus": 0.05, "mem": 32, "constraints": [["hostname", "CLUSTER", site.hosts[0].address]]}
    with Marathon.of(site) as marathon, ExitStack() as stack:
        for id, definition in definitions.items():
            change = marathon.put({"id": id, **common, **definition})
            stack.callback(lambda id: follow(marathon, marathon.delete(id, force=True)), id)
            follow(marathon, change)
        yield


def test_ports_and_settings_of_images_come_from_the_site(apps: None, pushed: str, site: Site, tmp_path: Path) -> None:
    def listening() -> sources.SourceContent | None:
        content = sources.of_site(site)
        tasks = [task for id in ("/survey-fixed", "/survey-offered") for task in content.sockets.get(id, ())]
        return content if [bool(task.reachable) for task in tasks] == [True, True] else None

    content = until(listening, seconds=120)
    assert content.images[LOCAL] == content.images[pushed] == FACTS
    assert content.sockets["/survey-offered"][0].listens_on(0)

    report = run.export("kubernetes", content, tmp_path / "export")
    *_, service = yaml.safe_load_all((tmp_path / "export" / "apps" / "survey-fixed.yaml").read_text())
    assert [port["targetPort"] for port in service["spec"]["ports"]] == [7311]
    guessed = [app.id for app in report.apps if any("is a guess" in remark.reason for remark in app.remarks)]
    assert [id for id in guessed if id.startswith("/survey-")] == ["/survey-stopped"]
