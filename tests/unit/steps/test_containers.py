"""Images and containers as steps: planned from recorded answers of Docker, their scripts run with a double of it."""

import json
import re
import subprocess
import tarfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.docker import DockerInfo, DockerReport
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.hosts.ssh.state_directory import artifact_path
from runbook.secrets import Secret
from runbook.steps import containers, services
from runbook.steps.containers import Container, published
from runbook.steps.images import Image, archived, repository
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.containers import Inspected, listening, with_containers, without_docker
from tests.support.models.host import ModelHost
from tests.support.recorded.docker import CONTAINERS, IMAGE, IMAGES, TAG, archive

ABSENT = without_docker().facts()
ENVIRONMENT = {"REGISTRY_HTTP_SECRET": Secret("recorded-secret"), "REGISTRY_STORAGE_DELETE_ENABLED": "true"}


def registry(**other: Any) -> Container:
    """Return the step that desires the recorded container `registry`."""
    fields: dict[str, Any] = {
        "name": "registry",
        "image": TAG,
        "ports": {8600: 5000},
        "environment": ENVIRONMENT,
        "volumes": {"/opt/registry": "/var/lib/registry"},
        "gate": containers.RECREATE,
    }
    return Container(**(fields | other))


def model(container: str | Inspected | None, image: str = IMAGE, holder: str | Inspected | None = None) -> ModelHost:
    """Return a host with this container (a recorded one by its name). `holder` publishes its port."""
    present = [CONTAINERS[own] if isinstance(own, str) else own for own in (container, holder) if own]
    images = {image: IMAGES[IMAGE], **IMAGES} if image else IMAGES
    return with_containers(*present, images=images, tagged=image)


def state(container: str | Inspected | None, image: str = IMAGE, holder: str | Inspected | None = None) -> HostFacts:
    return model(container, image, holder).facts()


def changed(step: Container | Image, host: HostFacts) -> Change:
    change = step.plan_on(host, frozenset())
    assert change is not None
    return change


# images


def holding(image_id: str = "", *digests: str, staged: str | None = None) -> HostFacts:
    """Return the state of a host on which every tag names this image. `staged`: the digest of the uploaded archive."""
    host = with_containers()
    host.given[InspectedImage] = ImageDetails({"Id": image_id, "RepoDigests": digests}) if image_id else None
    host.given[FileDigest] = staged
    return host.facts()


@pytest.fixture
def tiny(tmp_path: Path) -> tuple[Image, str]:
    """An image step with its archive, and the archive's image id."""
    file = tmp_path / "tiny.tar"
    digest, image_id = archive(file, TAG)
    return Image(TAG, file, digest), image_id


def test_an_absent_image_is_uploaded_and_loaded(tiny: tuple[Image, str]) -> None:
    step, image_id = tiny
    change = changed(step, holding())
    assert change.summary == "upload and load tiny.tar"
    assert change.diff == f"-{TAG}: no such image\n+{TAG}: {image_id}\n"
    assert [upload.local for upload in change.payload.uploads] == [step.file]
    assert changed(step, holding(staged=step.sha256)).payload.uploads == ()


def test_an_image_with_the_archives_id_is_not_loaded_again(tiny: tuple[Image, str]) -> None:
    step, image_id = tiny
    assert step.plan_on(holding(image_id), frozenset()) is None
    stale = changed(step, holding(IMAGE))
    assert stale.summary == "upload and load tiny.tar, in place of another image of this tag"
    assert stale.diff == f"-{TAG}: {IMAGE}\n+{TAG}: {image_id}\n"
    # pulled or pushed: the manifest's digest differs from the id
    assert step.plan_on(holding(IMAGE, f"{repository(TAG)}@{image_id}"), frozenset()) is not None


def test_only_tags_are_compared_in_containerds_store(tiny: tuple[Image, str]) -> None:
    """There an id is the manifest's digest: moby/moby#45122 shows an image of both forms."""
    step, _ = tiny
    digest = "sha256:69665d02cb32192e52e07644d76bc6f25abeb5410edc1c7a81a10ba3f0efb90a"
    assert step.plan_on(holding(digest, f"alpine@{digest}", f"myimage@{digest}"), frozenset()) is None


def test_an_archive_without_the_tag_is_refused_before_its_upload(tmp_path: Path) -> None:
    digest, _ = archive(tmp_path / "registry.tar", "registry:latest")
    step = Image("registry:2.3.0", tmp_path / "registry.tar", digest)
    with pytest.raises(StepFailed, match=r"registry\.tar does not contain registry:2\.3\.0; it has registry:latest"):
        step.plan_on(holding(), frozenset())


def test_tags_are_compared_as_docker_shortens_them(tmp_path: Path) -> None:
    digest, image_id = archive(tmp_path / "r.tar", "docker.io/library/registry:2.3.0")
    assert Image("registry:2.3.0", tmp_path / "r.tar", digest).plan_on(holding(image_id), frozenset()) is None


def test_other_images_in_an_archive_are_named(tmp_path: Path) -> None:
    digest, _ = archive(tmp_path / "r.tar", "registry:2.3.0", "shop:7", "docker.io/library/busybox:1")
    change = changed(Image("registry:2.3.0", tmp_path / "r.tar", digest), holding())
    assert change.summary == "upload and load r.tar; it also contains busybox:1, shop:7"


@pytest.mark.parametrize("content", [None, b"not a tar", b"\x1f\x8b\x08 cut gzip"])
def test_a_file_that_is_no_archive_is_named(tmp_path: Path, content: bytes | None) -> None:
    file = tmp_path / "centos.tar"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(StepFailed, match=r"cannot determine the images in .*centos\.tar: ") as refusal:
        archived(file)
    assert "runbook images save" in str(refusal.value)


def test_an_archive_with_damage_in_a_layer_is_named(tmp_path: Path) -> None:
    layer, file = tmp_path / "layer.tar", tmp_path / "centos.tar.xz"
    layer.write_bytes(b"".join(b"%d " % number for number in range(400_000)))
    with tarfile.open(file, "w:xz", preset=0) as archive:
        archive.add(layer)
    content = file.read_bytes()
    file.write_bytes(content[:-5000] + bytes(100) + content[-4900:])
    with pytest.raises(StepFailed, match="not an archive of `docker save`"):
        archived(file)


@pytest.mark.parametrize("tag", ["centos", "centos:latest", "host:5000/centos", "centos@sha256:abc", "-f:1"])
def test_only_explicit_tags_are_accepted(tag: str) -> None:
    with pytest.raises(ValueError, match="no explicit tag"):
        Image(tag, Path("x.tar"), "0" * 64)


def test_two_images_of_one_archive_are_loaded_once(tmp_path: Path) -> None:
    digest, _ = archive(tmp_path / "both.tar", "a:1", "b:1")
    first, second = (Image(tag, tmp_path / "both.tar", digest) for tag in ("a:1", "b:1"))
    assert first.touches & second.reads


# containers


def test_the_recorded_container_has_no_differences() -> None:
    assert registry().plan_on(state("registry"), frozenset()) is None


@pytest.mark.parametrize(
    ("other", "diff"),
    [
        ({"ports": {8700: 5000}}, "+port 8700: 5000/tcp\n-port 8600: 5000/tcp\n"),
        (
            {"environment": ENVIRONMENT | {"REGISTRY_STORAGE_DELETE_ENABLED": "false"}},
            "-env REGISTRY_STORAGE_DELETE_ENABLED: true\n+env REGISTRY_STORAGE_DELETE_ENABLED: false\n",
        ),
        ({"environment": ENVIRONMENT | {"NEW": "1"}}, "+env NEW: 1\n"),
        (
            {"environment": ENVIRONMENT | {"REGISTRY_HTTP_SECRET": Secret("another-one")}},
            "-env REGISTRY_HTTP_SECRET: (another secret)\n+env REGISTRY_HTTP_SECRET: (secret)\n",
        ),
        (
            {"volumes": {"/srv/registry": "/var/lib/registry"}},
            "+volume /srv/registry: /var/lib/registry\n-volume /opt/registry: /var/lib/registry\n",
        ),
        ({"command": ("serve", "a b")}, "-command: sleep 600\n+command: serve 'a b'\n"),
        ({"image": "dockerpart/tiny:2"}, f"-image: {TAG} {IMAGE}\n+image: dockerpart/tiny:2 {IMAGE}\n"),
    ],
)
def test_a_difference_replaces_the_container_behind_the_gate(other: dict[str, Any], diff: str) -> None:
    change = changed(registry(**other), state("registry"))
    assert (change.summary, change.actions, change.diff) == ("replace", ("replace",), diff)
    assert change.gate == containers.RECREATE
    assert change.payload.observed == CONTAINERS["registry"]["Id"]
    assert "recorded-secret" not in change.diff + change.consequence


def test_another_image_under_the_same_tag_is_a_difference() -> None:
    change = changed(registry(), state("registry", image="sha256:" + "0" * 64))
    assert f"-image: {TAG} {IMAGE}\n" in change.diff


def test_a_container_started_by_hand_is_compared_field_by_field() -> None:
    step = registry(name="by-hand", environment={})
    assert changed(step, state("by-hand")).diff == (
        "-restart: on-failure:5\n+restart: always\n"
        "-port 8600: 5000/tcp on 127.0.0.1 only, 5000/udp\n+port 8600: 5000/tcp\n"
        "-volume /opt/registry: /srv\n+volume /opt/registry: /var/lib/registry\n"
        "-command: sh -c 'while sleep 1; do date; done'\n+command: sleep 600\n"
        "-port any: 6000/tcp\n"
    )


def test_another_data_directory_names_the_data_that_is_left_behind() -> None:
    ((directory, inside),) = registry().volumes.items()
    change = replace(registry(), volumes={"/srv/new": inside}).plan_on(state("registry"), frozenset())
    assert change is not None
    assert change.consequence.endswith(
        f"the data in its {inside} stays behind in {directory}; "
        f"its {inside} will hold only what is in /srv/new: nothing is copied"
    )
    assert "is kept" not in change.consequence


def test_current_values_of_a_container_are_masked() -> None:
    current = CONTAINERS["registry"]
    config = current["Config"] | {"Cmd": ["x", "--password", "heron"], "Env": ["A_TOKEN=grey heron"]}
    change = replace(registry(), environment={"A_TOKEN": "none"}).plan_on(
        state(current | {"Config": config}), frozenset()
    )
    assert change is not None
    assert "heron" not in change.diff
    assert "x --password ***" in change.diff


def test_data_that_stays_behind_is_named_at_the_gate() -> None:
    volume = CONTAINERS["volume"]["Mounts"][0]["Name"]
    step = Container("volume", TAG, volumes={"/opt/data": "/data"}, gate=containers.RECREATE)
    consequence = changed(step, state("volume")).consequence
    assert "the data in /opt/data is kept" in consequence
    assert f"the data in its /var/lib/registry stays behind in volume {volume}" in consequence


def test_a_restart_policy_is_set_in_place() -> None:
    change = changed(registry(restart="on-failure:3"), state("registry"))
    assert (change.summary, change.actions, change.gate) == ("set the restart policy", ("update",), None)
    assert change.diff == "-restart: always\n+restart: on-failure:3\n"


@pytest.mark.parametrize(
    ("name", "restart", "command", "summary", "status"),
    [
        ("exited", "no", ("sh", "-c", "echo no such flag; exit 3"), "start", "exited"),
        ("looping", "always", ("sh", "-c", "echo no such flag; exit 3"), "start", "restarting"),
        ("paused", "no", (), "unpause", "paused"),
        ("paused", "always", (), "set the restart policy, unpause", "paused"),
    ],
)
def test_a_container_that_does_not_run_steadily_is_started(
    name: str, restart: str, command: tuple[str, ...], summary: str, status: str
) -> None:
    change = changed(Container(name, TAG, restart=restart, command=command, gate="gate"), state(name))
    assert (change.summary, change.gate) == (summary, None)
    assert change.diff.endswith(f"-state: {status}\n+state: running\n")


def _diff(container: str | dict[str, Any], host: ModelHost | None = None) -> dict[str, str]:
    """Return the unrequested options of a container; the recorded one runs `sleep 600`."""
    name = container if isinstance(container, str) else "paused"
    command = ("sh", "-c", "x=aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa; while :; do x=$x$x; done") if name == "oom" else ()
    change = Container(name, TAG, restart="no", command=command).plan_on(
        (host or model(container)).facts(), frozenset()
    )
    lines = (change.diff if change else "").splitlines()
    return {key: value for key, _, value in (line[1:].partition(": ") for line in lines if line[0] == "-")}


@pytest.mark.parametrize(
    ("container", "fields"),
    [
        ("oom", {"memory": "8 MiB"}),
        (
            "limited",
            {
                "memory": "64 MiB",
                "memory-reservation": "32 MiB",
                "cpus": "0.5",
                "cpu-shares": "512",
                "cpuset-cpus": "0",
                "pids-limit": "100",
                "ulimit": "nofile=1024:2048",
                "shm-size": "128 MiB",
                "cap-add": "NET_ADMIN",
                "cap-drop": "MKNOD",
                "security-opt": "seccomp=unconfined",
                "security-opt systempaths": "unconfined",
                "device": "/dev/null:/dev/nothing:rwm",
                "group-add": "10",
                "read-only": "yes",
                "tmpfs": "/run",
                "sysctl": "net.core.somaxconn=1024",
                "init": "yes",
                "oom-kill-disable": "yes",
                "oom-score-adj": "-500",
                "stop-signal": "SIGINT",
                "stop-timeout": "3",
            },
        ),
        (
            "shared",
            {
                "pid": "host",
                "ipc": "host",
                "uts": "host",
                "userns": "host",
                "network": "host",
                "security-opt": "label=disable",
                "cgroup-parent": "/other",
                "log-driver": "syslog",
                "log-opt tag": "(not shown)",
            },
        ),
        (
            "dressed",
            {
                "hostname": "other",
                "domainname": "example.org",
                "user": "65534",
                "workdir": "/srv",
                "entrypoint": "/bin/echo",
                "command": "hello",
                "label owner": "hand",
                "tty": "yes",
                "interactive": "yes",
                "env EXTRA": "(not shown)",
                "env FLAVOUR": "(not shown)",
                "dns": "198.51.100.1",
                "dns-search": "example.org",
                "dns-option": "ndots:2",
                "add-host": "registry:198.51.100.1",
                "link": "/registry:/dressed/reg",
                "expose 7000/tcp": "yes",
                "publish-all": "yes",
                "volumes-from": "registry",
                "mac-address": "02:42:ac:11:00:99",
                "healthcheck": '{"Test": ["CMD-SHELL", "true"]}',
                "volume named": "/named",
                "volume /opt/registry": "/var/lib/registry",
                "volume 642d45ebfab5a0fbf226474a7c2fc8eaf634e590004068b977428788d4f544f6": "/data",
            },
        ),
        ("privileged", {"privileged": "yes", "security-opt": "label=disable"}),
        ("networked", {"network other": "connected"}),
        ("removed", {"rm": "yes"}),
    ],
)
def test_unrequested_options_are_differences(container: str, fields: dict[str, str]) -> None:
    assert _diff(container) == fields


def _of_1_11(inspected: dict[str, Any]) -> dict[str, Any]:
    """Return the container as Docker 1.11 shows it: Engine API v1.23, 'Inspect a container', and HostConfig of
    docker/engine-api 0.3, whose clients name the default StopSignal."""
    dialect = json.loads(json.dumps(inspected))
    host, config = dialect["HostConfig"], dialect["Config"]
    for later in (
        *("CgroupnsMode", "Runtime", "NanoCpus", "MaskedPaths", "ReadonlyPaths", "DeviceRequests"),
        *("DeviceCgroupRules", "KernelMemoryTCP", "CpuRealtimePeriod", "CpuRealtimeRuntime"),
    ):
        del host[later]
    host |= {"IpcMode": "", "MemorySwappiness": -1, "PidsLimit": 0, "VolumesFrom": [], "StorageOpt": None, "Dns": []}
    host |= {"CapAdd": None, "SandboxSize": 0, "BlkioIOps": 0, "BlkioBps": 0, "DiskQuota": 0, "Devices": []}
    config |= {"StopSignal": "SIGTERM", "Volumes": None, "OnBuild": None, "Entrypoint": None}
    for mount in dialect["Mounts"]:
        mount.pop("Type", None)
    return dialect


def _of_later(inspected: dict[str, Any]) -> dict[str, Any]:
    """Return the container as Docker 20.10 to 27 show it on cgroup v2, or after an upgrade."""
    dialect = json.loads(json.dumps(inspected))
    dialect["HostConfig"] |= {"CgroupnsMode": "private", "OomKillDisable": None, "MaskedPaths": None}
    dialect["HostConfig"] |= {"IpcMode": "shareable", "ReadonlyPaths": None, "ConsoleSize": [24, 80], "Annotations": {}}
    del dialect["HostConfig"]["KernelMemory"]
    return dialect


@pytest.mark.parametrize("dialect", [_of_1_11, _of_later], ids=["1.11", "later"])
def test_the_defaults_of_other_versions_are_no_difference(dialect: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
    assert registry().plan_on(state(dialect(CONTAINERS["registry"])), frozenset()) is None
    assert set(_diff(dialect(CONTAINERS["paused"]))) == {"state"}


@pytest.mark.parametrize(
    ("field", "value", "shown"),
    [
        ("MemorySwappiness", 0, {"memory-swappiness": "0"}),  # unset is -1 or null
        ("Runtime", "other", {"runtime": "other"}),
        ("LogConfig", {"Type": "journald", "Config": {}}, {"log-driver": "journald"}),
        ("OptionOfTomorrow", ["x"], {"option-of-tomorrow": "x"}),
        ("DeviceRequests", [{"Count": -1}], {"device-requests": '[{"Count": -1}]'}),
    ],
)
def test_fields_without_their_default_are_differences(field: str, value: Any, shown: dict[str, str]) -> None:
    inspected = CONTAINERS["paused"] | {"HostConfig": CONTAINERS["paused"]["HostConfig"] | {field: value}}
    assert _diff(inspected) == shown


def test_defaults_of_the_daemon_are_no_difference() -> None:
    log = {"Type": "journald", "Config": {"max-size": "10m"}}
    inspected = CONTAINERS["paused"] | {"HostConfig": CONTAINERS["paused"]["HostConfig"] | {"LogConfig": log}}
    host = model(inspected)
    host.given[DockerInfo] = DockerReport({"Logging Driver": "journald"})
    assert _diff(inspected, host).keys() == {"log-opt max-size"}
    host.write("/etc/docker/daemon.json", '{"log-driver": "journald", "log-opts": {"max-size": "10m"}}')
    assert _diff(inspected, host).keys() == {"state"}
    host.files.clear()
    host.unit("docker", 7).run(7, "/usr/bin/dockerd", "--log-opt", "max-size=10m")
    assert _diff(inspected, host).keys() == {"state"}


def test_default_limits_of_the_daemon_are_no_difference() -> None:
    nofile, nproc = {"Name": "nofile", "Hard": 4096, "Soft": 4096}, {"Name": "nproc", "Hard": 9, "Soft": 8}
    limits = {"Ulimits": [nofile, nproc], "ShmSize": 128 << 20}
    inspected = CONTAINERS["paused"] | {"HostConfig": CONTAINERS["paused"]["HostConfig"] | limits}
    host = model(inspected)
    assert _diff(inspected, host).keys() == {"ulimit", "shm-size"}
    settings = {"default-ulimits": {"nofile": nofile, "nproc": nproc | {"Soft": 1}}, "default-shm-size": "128M"}
    host.write("/etc/docker/daemon.json", json.dumps(settings))
    assert _diff(inspected, host).keys() == {"ulimit"}
    assert "nofile" not in str(_diff(inspected, host))
    host.files.clear()
    options = "--default-ulimit nofile=4096 --default-ulimit=nproc=8:9 --default-shm-size 128m"
    host.unit("docker", 7).run(7, "/usr/bin/dockerd", *options.split())
    assert _diff(inspected, host).keys() == {"state"}


def test_proxy_variables_of_the_client_are_no_difference() -> None:
    config = CONTAINERS["paused"]["Config"]
    inspected = CONTAINERS["paused"] | {"Config": config | {"Env": [*config["Env"], "https_proxy=http://proxy:3128"]}}
    assert _diff(inspected).keys() == {"env https_proxy"}
    assert _diff(inspected, model(inspected).write("/root/.docker/config.json", '{"proxies": {}}')).keys() == {"state"}


def test_a_missing_variable_of_the_image_is_a_difference() -> None:
    config = CONTAINERS["paused"]["Config"]
    inspected = CONTAINERS["paused"] | {"Config": config | {"Env": ["PATH=/usr/bin:/bin"]}}
    change = changed(Container("paused", TAG, restart="no"), state(inspected))
    assert "+env FLAVOUR: the image's\n" in change.diff


# a desired port that is in use


def page(**other: Any) -> Container:
    """Return the step of 8.2 for the recorded container `page`, which was started without a name."""
    environment = {"REGISTRY_HOST": "10.142.233.154", "REGISTRY_PORT": "8600"}
    fields: dict[str, Any] = {"name": "registry-web", "image": TAG, "ports": {8601: 8080}, "environment": environment}
    return Container(**(fields | {"gate": containers.RECREATE} | other))


def test_a_container_of_the_same_image_at_the_port_is_taken_over() -> None:
    change = changed(page(), state(None, holder="page"))
    assert change.summary == "take over flamboyant_cori, which publishes port 8601, set the restart policy"
    assert (change.actions, change.gate) == (("rename", "update"), None)
    assert change.diff == "-name: flamboyant_cori\n+name: registry-web\n-restart: no\n+restart: always\n"
    assert change.payload.observed == CONTAINERS["page"]["Id"]


def test_another_container_at_the_port_is_replaced_behind_the_gate() -> None:
    change = changed(page(environment={"REGISTRY_HOST": "other", "REGISTRY_PORT": "8600"}), state(None, holder="page"))
    assert change.summary == "replace flamboyant_cori, which publishes port 8601"
    assert (change.actions, change.gate) == (("rename", "replace"), containers.RECREATE)
    assert "-name: flamboyant_cori\n+name: registry-web\n" in change.diff
    assert "-env REGISTRY_HOST: 10.142.233.154\n+env REGISTRY_HOST: other\n" in change.diff
    assert change.consequence.startswith("flamboyant_cori is stopped and recreated")


@pytest.mark.parametrize("image", ["dockerpart/tiny", "dockerpart/tiny:0.9", "dockerpart/tiny@sha256:abc", "other"])
def test_a_container_of_another_version_at_the_port_is_replaced(image: str) -> None:
    holder = CONTAINERS["page"] | {"Config": CONTAINERS["page"]["Config"] | {"Image": image}}
    assert changed(page(), state(None, holder=holder)).actions == ("rename", "replace")


def test_a_container_that_never_ran_makes_room_for_the_holder() -> None:
    """What `docker run --name registry-web -p …` leaves behind where the port is taken."""
    left = CONTAINERS["port"] | {"Name": "/registry-web"}
    change = changed(page(), state(left, holder="page"))
    assert change.actions == ("clear", "rename", "update")
    ran = left | {"State": CONTAINERS["exited"]["State"]}
    with pytest.raises(StepFailed, match=r"flamboyant_cori .* and the container registry-web exists") as refusal:
        page().plan_on(state(ran, holder="page"), frozenset())
    assert "docker rm registry-web" in str(refusal.value)


@pytest.mark.parametrize(
    ("name", "image", "why", "hint"),
    [
        ("/web", "nginx:1.9", "the container web (nginx:1.9), which does not run the image", "docker stop web"),
        ("/mesos-4c5-S1.fdaf", TAG, f"the container mesos-4c5-S1.fdaf ({TAG}), a task of Mesos", "3.3"),
    ],
)
def test_other_containers_at_the_port_are_named(name: str, image: str, why: str, hint: str) -> None:
    holder = CONTAINERS["page"] | {"Name": name, "Image": "sha256:other"}
    holder |= {"Config": CONTAINERS["page"]["Config"] | {"Image": image}}
    with pytest.raises(StepFailed, match=re.escape(f"port 8601 is held by {why}")) as refusal:
        page().plan_on(state(None, holder=holder), frozenset())
    assert hint in str(refusal.value)


def test_a_process_at_the_port_is_named() -> None:
    with pytest.raises(StepFailed, match=r"port 8601 is held by pid 77 \(nginx: master\)") as refusal:
        page().plan_on(listening(listening(model(None), 8601, 77, "nginx: master"), 22, 1, "sshd").facts(), frozenset())
    assert "stop the process" in str(refusal.value)
    with pytest.raises(StepFailed, match="port 8601"):  # it could not be started either
        page().plan_on(
            listening(model(CONTAINERS["exited"] | {"Name": "/registry-web"}), 8601, 77, "nginx").facts(), frozenset()
        )


def test_a_holder_on_the_hosts_network_is_found_by_its_cgroup() -> None:
    holder = CONTAINERS["paused"] | {"Name": "/web", "Image": "sha256:other", "Config": {"Image": "nginx:1.9"}}
    host = listening(model(None, holder=holder), 8601, 77, "nginx", cgroups=f"1:cpu:/docker/{holder['Id']}\n")
    with pytest.raises(StepFailed, match="port 8601 is held by the container web"):
        host.plan(page())


def test_a_container_that_cannot_be_inspected_is_not_created() -> None:
    host = model("registry")
    host.given[InspectedContainer] = Unknown("timed out")
    with pytest.raises(FactUnknown, match="timed out"):
        host.plan(registry())


def test_published_ports_are_parsed() -> None:
    requested = {"5000/udp": [{"HostPort": "8600"}], "6000/tcp": [{"HostPort": ""}]}
    chosen = {"6000/tcp": [{"HostPort": "32768"}], "7000/tcp": None}
    other = CONTAINERS["registry"] | {"HostConfig": {"PortBindings": requested}, "NetworkSettings": {"Ports": chosen}}
    host = with_containers(CONTAINERS["page"], other, CONTAINERS["paused"]).facts()
    assert [(container.name, set(container.ports)) for container in published(host)] == [
        ("flamboyant_cori", {8601}),
        ("registry", {32768}),
        ("paused", set()),
    ]


@pytest.mark.parametrize(
    ("tag", "name"),
    [
        ("registry:2.3.0", "registry"),
        ("docker.io/library/registry", "registry"),
        ("10.142.233.154:8600/registry:2.3.0", "10.142.233.154:8600/registry"),
        ("hyper/docker-registry-web@sha256:abc", "hyper/docker-registry-web"),
    ],
)
def test_the_repository_is_the_tag_without_its_version(tag: str, name: str) -> None:
    assert repository(tag) == name


def test_an_absent_container_is_created() -> None:
    change = changed(registry(), state(None))
    assert (change.summary, change.actions, change.gate) == ("create and start", ("create",), None)
    assert "+port 8600: 5000/tcp\n" in change.diff
    assert "+env REGISTRY_HTTP_SECRET: (secret)\n" in change.diff


def test_an_id_that_begins_with_the_name_is_no_match() -> None:
    inspected = CONTAINERS["registry"]
    assert changed(registry(name=inspected["Id"][:12], ports={}), state(inspected)).actions == ("create",)


def test_a_plan_works_before_docker_and_images_are_there(tiny: tuple[Image, str]) -> None:
    step, _ = tiny
    assert changed(step, ABSENT).summary == "load tiny.tar, once Docker answers (it is not installed)"
    assert changed(step, ABSENT).payload.uploads == ()
    assert (
        changed(step, ABSENT).review.uncertain,
        changed(step, without_docker(Unknown("it is stopped")).facts()).review.uncertain,
    ) == (False, True)
    change = changed(registry(), ABSENT)
    assert change.summary == "create and start, once Docker answers (it is not installed)"
    assert "+volume /opt/registry: /var/lib/registry\n" in change.diff
    change = changed(registry(), state(None, image=""))
    assert change.summary == f"create and start, once there is an image {TAG}"
    for kind in (step, registry()):
        refused = subprocess.run(
            ["sh", "-s"], input=kind.script(changed(kind, ABSENT)), text=True, capture_output=True, check=False
        )
        assert refused.returncode == 1
        assert "chapter 5 installs" in refused.stderr


@pytest.mark.parametrize("name", ["PATH", "HOME", "DOCKER_HOST", "LD_PRELOAD", "a-b", "1A", "A=B"])
def test_variables_that_affect_the_client_are_refused(name: str) -> None:
    with pytest.raises(ValueError, match="cannot be given"):
        registry(environment={name: "x"})


# scripts, against a double that logs how it is called


DOUBLE = """\
echo "$*" >> {log}
case "$1 $2" in
  "version "*|"load "*|"stop "*|"rename "*|"rm "*|"update "*) ;;
  "info "*) ;;
  "ps "*) [ ! -e {log}.ids ] || cat {log}.ids;;
  "create "*) printf '%s\\n' "$REGISTRY_HTTP_SECRET" > {log}.environment; echo new;;
  "logs "*) echo "flag provided but not defined" >&2;;
  "start "*) [ ! -e {log}.broken ] || exit 1;;
  "inspect --type")
    case "$*" in
      *"image -f "*RepoDigests*) [ -e {log}.image ] && cat {log}.image || exit 1;;
      *"image "*) [ -e {log}.image ] || exit 1;;
      *StartedAt*) cat {log}.state;;
      *State.Running*) echo true;;
      *RestartPolicy*) echo on-failure:5;;
      *"{{{{.Name}}}}"*) cat {log}.name;;
      *"{{{{.Id}}}} $(sed s,/,, {log}.name)") cat {log}.id;;
      *" $(cat {log}.id)") ;;
      *) exit 1;;
    esac;;
esac
"""


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalHost:
    monkeypatch.setattr("runbook.hosts.ssh.state_directory.STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr(services, "STEADY", 0.2)
    monkeypatch.setattr(containers, "START_TRIES", 2)
    directory = tmp_path / "bin"
    directory.mkdir()
    (directory / "docker").write_text("#!/bin/sh\n" + DOUBLE.format(log=tmp_path / "log"))
    (directory / "docker").chmod(0o755)
    (tmp_path / "log.image").write_text(f"{IMAGE} []\n")
    (tmp_path / "log.id").write_text(CONTAINERS["registry"]["Id"] + "\n")
    (tmp_path / "log.name").write_text("/registry\n")
    (tmp_path / "log.state").write_text("true false 2026-11-25T00:52:47.244093902Z 0\n")
    host = LocalHost(request.param, tmp_path / "state")
    host.environment["PATH"] = f"{directory}:/usr/bin:/bin"
    return host


def calls(directory: Path) -> list[str]:
    """The calls of docker other than questions, in order."""
    lines = (directory / "log").read_text().splitlines()
    return [line for line in lines if not line.startswith(("inspect", "version", "info", "ps "))]


def test_no_secret_appears_in_a_command_line(host: LocalHost, tmp_path: Path) -> None:
    frame = host.make(registry(), changed(registry(), state(None)))
    assert frame.status == 0, frame
    assert calls(tmp_path) == [
        "create --name registry --restart always -p 8600:5000 -e REGISTRY_HTTP_SECRET "
        f"-e REGISTRY_STORAGE_DELETE_ENABLED -v /opt/registry:/var/lib/registry {TAG}",
        "start new",
    ]
    assert (tmp_path / "log.environment").read_text() == "recorded-secret\n"


def test_a_missing_image_is_not_pulled(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "log.image").unlink()
    frame = host.make(registry(), changed(registry(), state(None, image="")))
    assert frame.status == 1
    assert f"there is no image {TAG} on this host" in frame.err
    assert calls(tmp_path) == []


def test_the_old_container_is_removed_after_the_new_one_stays_up(host: LocalHost, tmp_path: Path) -> None:
    step, old = registry(ports={8700: 5000}), CONTAINERS["registry"]["Id"]
    frame = host.make(step, changed(step, state("registry")))
    assert frame.status == 0, frame
    assert [call.split(" --name ")[0] for call in calls(tmp_path)] == [
        "rm -f registry.replaced",
        f"stop {old}",
        f"rename {old} registry.replaced",
        f"update --restart no {old}",  # else a restart of Docker starts it again, if this ends here
        "create",
        "start new",
        f"rm {old}",
    ]


@pytest.mark.parametrize("ended", ["false false 2026-11-25T00:52:47Z 0", "true true 2026-11-25T00:52:47Z 5"])
def test_the_old_container_returns_if_the_new_one_ends(
    host: LocalHost, tmp_path: Path, ended: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(containers, "START_TRIES", 1_000_000)  # it is not waited for what has ended, or loops
    (tmp_path / "log.state").write_text(f"{ended}\n")
    step, old = registry(ports={8700: 5000}), CONTAINERS["registry"]["Id"]
    frame = host.make(step, changed(step, state("registry")))
    assert frame.status == 1
    assert "registry does not stay up. Its last lines:\nflag provided but not defined" in frame.err
    assert frame.err.endswith("the earlier container is back\n")
    assert [call.split(" --name ")[0] for call in calls(tmp_path)][2:] == [
        f"rename {old} registry.replaced",
        f"update --restart no {old}",
        "create",
        "start new",
        "logs --tail 20 registry",
        "rm -f new",
        f"rename {old} registry",
        f"start {old}",
        f"update --restart on-failure:5 {old}",
    ]


def test_a_container_that_cannot_be_started_is_removed(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "log.broken").touch()  # as where its port is taken
    frame = host.make(registry(), changed(registry(), state(None)))
    assert frame.status == 1
    assert [call.split(" --name ")[0] for call in calls(tmp_path)] == ["create", "start new", "rm -f new"]


def test_a_container_that_is_taken_over_is_renamed(host: LocalHost, tmp_path: Path) -> None:
    held = CONTAINERS["page"]["Id"]
    (tmp_path / "log.id").write_text(f"{held}\n")
    left = CONTAINERS["port"] | {"Name": "/registry-web"}
    frame = host.make(page(), changed(page(), state(left, holder="page")))
    assert frame.status == 0, frame
    assert calls(tmp_path) == ["rm registry-web", f"rename {held} registry-web", f"update --restart always {held}"]


def test_a_replaced_container_returns_under_its_own_name(host: LocalHost, tmp_path: Path) -> None:
    held = CONTAINERS["page"]["Id"]
    (tmp_path / "log.id").write_text(f"{held}\n")
    (tmp_path / "log.name").write_text("/flamboyant_cori\n")
    (tmp_path / "log.state").write_text("false false 2026-11-25T00:52:47Z 0\n")
    step = page(environment={})
    frame = host.make(step, changed(step, state(None, holder="page")))
    assert frame.status == 1
    assert f"rename {held} registry-web.replaced" in calls(tmp_path)
    assert calls(tmp_path)[-3:-1] == [f"rename {held} flamboyant_cori", f"start {held}"]


def test_nothing_is_done_if_the_holder_is_gone(host: LocalHost, tmp_path: Path) -> None:
    frame = host.make(page(), changed(page(), state(None, holder="page")))
    assert frame.status == 1
    assert "the container that was to become registry-web is gone" in frame.err
    assert calls(tmp_path) == []


def test_a_container_that_was_replaced_meanwhile_is_left_alone(host: LocalHost, tmp_path: Path) -> None:
    (tmp_path / "log.id").write_text("0123456789\n")
    step = registry(ports={8700: 5000})
    frame = host.make(step, changed(step, state("registry")))
    assert frame.status == 1
    assert "registry was replaced meanwhile" in frame.err
    assert calls(tmp_path) == []


def test_a_loaded_archive_is_removed_if_it_contains_the_image(
    host: LocalHost, tmp_path: Path, tiny: tuple[Image, str]
) -> None:
    step, _ = tiny
    remote = Path(artifact_path(step.sha256, step.file.name))
    change = changed(step, holding(staged=step.sha256))
    for there in (True, False):
        remote.parent.mkdir(parents=True, exist_ok=True)
        remote.write_bytes(step.file.read_bytes())
        assert host.facts().value(FileDigest(str(remote))) == step.sha256
        if not there:
            (tmp_path / "log.image").unlink()
        frame = host.make(step, change)
        assert (frame.status == 0) == there
        assert remote.parent.exists() != there
    assert f"contains no image {TAG}" in frame.err


def test_a_plan_names_why_docker_does_not_answer(host: LocalHost, tmp_path: Path, tiny: tuple[Image, str]) -> None:
    docker = tmp_path / "bin" / "docker"
    docker.write_text("#!/bin/sh\necho 'Client: 1.11.1'\necho 'Cannot connect to the Docker daemon.' >&2\nexit 1\n")
    stopped = without_docker(host.facts()[DockerInfo()])
    for step in (registry(), tiny[0]):
        assert changed(step, stopped.facts()).summary.endswith("answers (Cannot connect to the Docker daemon.)")
