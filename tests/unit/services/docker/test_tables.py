"""Tables about Docker hosts, on recorded answers of Docker 20.10.24."""

from pathlib import Path

import pytest

from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.images import ListedImages
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles
from runbook.services.docker import tables
from runbook.services.docker.client import EngineInfo
from runbook.services.docker.tables import image_rows, read_unit
from runbook.services.marathon.model import MarathonTask
from runbook.steps.units import PackagedUnit
from runbook.views.cells import to_typed
from tests.support.models.given_facts import on_hosts, printing
from tests.support.models.host import ModelHost, on_models
from tests.support.recorded.docker import TASK, archive, images_site, recorded, with_a_task
from tests.support.samples.mesos_site import site as mesos_site
from tests.support.samples.registry_site import PACKAGED, UNIT

UNREACHABLE = Unknown("node1 is down", HostUnreachable("node1 is down"))


# 5.2

PROXY = "[Service]\nEnvironment=HTTP_PROXY=http://me:heron@proxy:3128\n"
DROP_IN = "/etc/systemd/system/docker.service.d/proxy.conf"


def shipped(*drop_ins: str, changed: tuple[ChangedFile, ...] = ()) -> ModelHost:
    host = ModelHost(owners={PACKAGED: "docker-engine"}, given={ChangedFiles: changed})
    host.install("docker-engine", "1.11.1-1").write(PACKAGED, UNIT).write(DROP_IN, PROXY)
    return host.unit("docker", fragment=PACKAGED, drop_ins=drop_ins)


@pytest.mark.parametrize(
    ("host", "state"),
    [
        (shipped(), "✓ as shipped"),
        (shipped(DROP_IN), "✓ as shipped, with 1 drop-in"),
        (shipped(changed=(ChangedFile("S.5....T.", "", PACKAGED),)), f"⚠ {PACKAGED} was changed after installation"),
        (ModelHost(), "not installed"),
    ],
)
def test_edited_unit_differs_from_one_with_drop_ins(host: ModelHost, state: str) -> None:
    step = PackagedUnit("docker", "docker-engine", allowed=("proxy.conf",))
    found, text = read_unit(step, host.facts())
    assert found.startswith(state)
    assert (f"# {PACKAGED}\n{UNIT.rstrip()}" in text) == bool(host.packages)
    assert ("HTTP_PROXY" in text) == ("drop-in" in state)
    assert "heron" not in text


def test_hosts_with_the_same_unit_share_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    on_models(monkeypatch, lambda name: UNREACHABLE if name == "node3" else shipped())
    frame = tables.units_table(mesos_site(), Hosts.of(mesos_site())).cells
    assert list(frame["host"]) == ["node1, node2", "node3"]
    assert (frame["state"][1], frame["unit"][1]) == ("✗ node1 is down", "")


def test_engine_that_does_not_answer_has_a_row() -> None:
    engines = {
        "node1": EngineInfo(problem="Cannot connect"),
        "node2": EngineInfo(problem="not installed"),
        "node3": EngineInfo("20.10.24"),
    }
    assert list(tables.engines_table(engines).frame["docker"]) == ["✗ Cannot connect", "not installed", "✓ 20.10.24"]


# images


def listing(*rows: str) -> Fetched:
    return Fetched(0, "\n".join([recorded("images.txt").stdout.splitlines()[0], *rows]))


def test_images_are_compared_with_their_archives(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = images_site(tmp_path)
    _, centos = archive(tmp_path / "centos.tar", "centos:7.2.1511", config=b"centos")
    old = "sha256:" + "1" * 64
    lines = [
        f"{centos}|centos:7.2.1511|<none>|197MB|2 weeks ago",
        f"{old}|mysql:5.7.13|<none>|380MB|2 weeks ago",
        f"{old}|registry:2.3.0|{old}|165MB|2 weeks ago",
        f"{old}|registry:<none>|{old}|165MB|2 weeks ago",  # a line of 1.11 for a digest
        f"sha256:{'d' * 64}|by-digest:<none>|sha256:{'e' * 64}|165MB|2 weeks ago",
        f"{old}|<none>:<none>|<none>|1MB|2 weeks ago",
        recorded("images.txt").stdout.splitlines()[1],
    ]
    answers = {"node1": listing(*lines), "node2": Fetched(0, "no docker\n")}
    on_hosts(monkeypatch, lambda host: {ListedImages: answers[host]})
    table = tables.images_table(site, Hosts.of(site).only("node1", "node2")).cells
    states = {(row["host"], row["image"]): row["state"] for row in table.to_dict("records")}
    assert states["node1", "centos:7.2.1511"] == "✓ as in its archive"
    assert states["node1", "mysql:5.7.13"] == "✗ differs from its archive"
    assert states["node1", "registry:2.3.0"].startswith("✓ by its tag")
    assert states["node1", "hyper/docker-registry-web:v0.0.4"] == "✗ missing"
    assert states["node1", "<none>:<none>"] == "– without a tag"
    assert states["node1", "by-digest:<none>"] == "– without a tag"
    assert ("node1", "registry:<none>") not in states
    assert states["node1", "dockerpart/tiny:1"] == "– not in the parameters"
    assert states["node2", ""] == "not installed"
    centos_row = to_typed(table).set_index("image").loc["centos:7.2.1511"]
    assert (centos_row["size"], centos_row["made"].days) == (197_000_000, 14)


def test_tag_matches_with_and_without_the_name_of_docker_hub(tmp_path: Path) -> None:
    """`docker images` omits docker.io/library/, even after `docker load` of an archive that has it."""
    site = images_site(tmp_path)
    long = site.images["centos"].model_copy(update={"tag": "docker.io/library/centos:7.2.1511"})
    site = site.model_copy(update={"images": {"centos": long}})
    _, centos = archive(tmp_path / "centos.tar", "centos:7.2.1511", config=b"centos")
    line = f"{centos}|centos:7.2.1511|<none>|197MB|2 weeks ago"
    for text, row in (
        (line, ("centos:7.2.1511", "✓ as in its archive")),
        ("", ("docker.io/library/centos:7.2.1511", "✗ missing")),
    ):
        images = printing({ListedImages: listing(text)})[ListedImages()]
        assert [found[1:3] for found in image_rows(site, site.hosts[1], images)] == [row]


def test_images_are_unknown_if_docker_does_not_answer(tmp_path: Path) -> None:
    message = "Cannot connect to the Docker daemon at unix:///var/run/docker.sock."
    output = printing({ListedImages: Fetched(1, "", message)})[ListedImages()]
    site = images_site(tmp_path)
    assert [row[2] for row in image_rows(site, site.hosts[0], output)] == [f"✗ {message}"]
    assert [row[2] for row in image_rows(site, site.hosts[0], Unknown("node1 is down"))] == ["✗ node1 is down"]


# containers


@pytest.mark.parametrize(
    ("tasks", "states"),
    [
        ([TASK, "gone"], ["– not started by Mesos", "✓ running", "✗ no container of this task (running)", "✗ no"]),
        ([], ["– not started by Mesos", "– of another app, or of a task that has ended", "✗ no"]),
        (None, ["– not started by Mesos", "– started by Mesos; Marathon does not answer", "✗ no"]),
    ],
)
def test_containers_are_compared_with_marathons_tasks(
    monkeypatch: pytest.MonkeyPatch, tasks: list[str] | None, states: list[str]
) -> None:
    on_hosts(monkeypatch, lambda host: with_a_task() if host == "node1" else Unknown("no"))
    listed = None if tasks is None else [MarathonTask(task, "/app", "node1", "S1", state="running") for task in tasks]
    table = tables.containers_table(Hosts.of(mesos_site()).only("node1", "node2"), listed).frame
    assert list(table["state"]) == states
    assert list(table["id"][:2]) == ["a3cef6d428a5", "3591de1ab93a"]
