"""Garbage collection: the output of each version's dry run, what is protected, and the order of a collection.

The output of 2.8.2 is recorded (tests/payloads/registry-2.8.2); the line of counts of 2.4 and that of manifests of 2.7
are those of `registry/storage/garbagecollect.go` at these versions.
"""

import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.checks import CheckOutcome, check
from runbook.engine.gates.approval import Approval
from runbook.engine.hosts import Output
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, HostUnreachable, StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.container_files import RegistryFiles
from runbook.hosts.facts.fact import Probe
from runbook.services.registry import garbage
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory, StoredFiles
from runbook.services.registry.garbage import (
    CollectGarbage,
    Garbage,
    RunGarbageCollector,
    dry_run_script,
    read_dry_run,
    read_only,
)
from runbook.services.registry.manifests import DOCKER_LIST, DOCKER_MANIFEST, Descriptor, Manifest
from runbook.services.registry.needed import find_conflict
from runbook.services.registry.tables import TaggedImage
from runbook.site import HostParameters
from runbook.steps import api
from tests.support.doubles.registry import FakeRegistry
from tests.support.models.containers import with_containers
from tests.support.models.host import ModelHost
from tests.support.samples.registry_site import site

A, B, C = (f"sha256:{letter * 64}" for letter in "abc")

OLD = f"""\
lab/userland
lab/userland: marking manifest {C}
lab/userland: marking blob {C}

5 blobs marked, 2 blobs eligible for deletion
blob eligible for deletion: {A}
blob eligible for deletion: {B}
"""
NEW = f"""\
lab/userland
lab/userland: marking manifest {C}
manifest eligible for deletion: {C}

5 blobs marked, 2 blobs and 1 manifests eligible for deletion
blob eligible for deletion: {A}
blob eligible for deletion: {B}
"""
SIZES = f"size={A} 1000000\nsize={B} 2500\nlink={A} lab/userland\nlink={A} team/app\n"


def dry_run(printed: str, can: str = "collect untagged", status: int = 0, stderr: str = "") -> Output:
    head = "directory=/opt/registry\nrunning=true\nversion=registry github.com/docker/distribution v2.8.2\n"
    return Output(f"{head}can={can}\nstatus={status}\n{SIZES}printed\n{printed}", stderr, 0)


def read(output: Output, untagged: bool = False) -> Garbage:
    return read_dry_run("node1", output, "registry", untagged)


# the dry run


@pytest.mark.parametrize(("printed", "manifests"), [(OLD, ()), (NEW, (C,))])
def test_a_dry_run_lists_blobs_with_size_and_repositories(printed: str, manifests: tuple[str, ...]) -> None:
    result = read(dry_run(printed))
    assert (len(result.blobs), result.bytes, result.used, result.manifests) == (2, 1002500, 5, manifests)
    frame = result.table.cells
    assert list(frame["digest"]) == [A, B]  # the largest first
    assert list(frame["repositories"]) == ["lab/userland, team/app", ""]
    assert "2 blobs" in str(result)
    assert "1.0 MB" in str(result)


def test_the_recorded_dry_run_is_read() -> None:
    recorded = (Path(__file__).parents[3] / "payloads/registry-2.8.2/garbage-collect-dry-run.txt").read_text()
    result = read(dry_run(recorded))
    assert (len(result.blobs), result.used, result.manifests) == (3, 3, ())


def test_the_random_order_of_the_registry_is_no_difference() -> None:
    lines = [f"blob eligible for deletion: sha256:{number:064x}" for number in range(20)]
    first, second = (CollectGarbage().plan(read(dry_run("\n".join(order)))) for order in (lines, reversed(lines)))
    assert first == second


def test_a_registry_without_garbage_has_nothing_to_collect() -> None:
    result = read(dry_run("\n3 blobs marked, 0 blobs and 0 manifests eligible for deletion\n"))
    assert str(result) == "no garbage: all 3 blobs are used"
    assert CollectGarbage().plan(result) is None


def test_2_3_cannot_collect_garbage() -> None:
    version = "/bin/registry github.com/docker/distribution v2.3.0"
    result = read(Output(f"directory=/opt/registry\nrunning=true\nversion={version}\ncan=\n", "", 0))
    assert result.refused == "registry v2.3.0 has no garbage collection (added in 2.4)"
    assert "it can use /opt/registry" in result.hint
    assert str(result).startswith("no garbage can be collected: registry v2.3.0")


def test_manifests_without_a_tag_need_2_7() -> None:
    assert "added in 2.7" in read(dry_run("", can="collect"), untagged=True).refused


def test_a_stopped_container_is_an_error() -> None:
    with pytest.raises(StepFailed, match="node1: the container registry is not running"):
        read(Output("directory=/opt/registry\nrunning=false\n", "", 0))


def test_an_unreachable_host_is_an_error() -> None:
    with pytest.raises(HostUnreachable):
        read(Output(error=HostUnreachable("no route")))


def test_an_empty_registry_is_no_error_but_a_failed_dry_run_is() -> None:
    empty = "failed to garbage collect: failed to mark: filesystem: Path not found: /docker/registry/v2/repositories"
    assert read(dry_run("", status=1, stderr=empty)) == Garbage("node1")
    with pytest.raises(StepFailed, match="permission denied"):
        read(dry_run("", status=1, stderr="failed: permission denied"))


def test_the_script_quotes_the_directory() -> None:
    script = dry_run_script(site(), True, "/opt/regis~try")
    assert "cd '/opt/regis~try'/docker/registry/v2" in script
    assert '--dry-run --delete-untagged "$config"' in script


# what is protected


@pytest.mark.parametrize("required", [A, B, C])
def test_content_of_tagged_images_is_no_garbage(required: str) -> None:
    """distribution#4939: a dry run may list blobs of images that have a tag."""
    manifest = Manifest("app", DOCKER_MANIFEST, C, b"", layers=(Descriptor("", required, 1),))
    conflict = find_conflict([TaggedImage("app", "1", C, (manifest,))], frozenset({A, B, C}), False)
    assert conflict is not None
    assert conflict[0] == "a collection would remove parts of app:1"


@pytest.mark.parametrize(("listed", "refused"), [(C, True), (f"sha256:{'d' * 64}", False)])
def test_images_in_an_index_are_no_garbage(listed: str, refused: bool) -> None:
    digest = f"sha256:{'e' * 64}"
    index = Manifest("app", DOCKER_LIST, digest, b"", manifests=(Descriptor("", listed, 1),))
    conflict = find_conflict([TaggedImage("app", "all", digest, (index,))], frozenset({A, C}), True)
    assert (conflict is not None) is refused
    assert conflict is None or "omit `untagged`" in conflict[1]


@pytest.mark.parametrize("unreadable", [True, False])
def test_an_unreadable_manifest_prevents_a_collection(unreadable: bool) -> None:
    image = TaggedImage("app", "1", f"sha256:{'e' * 64}", problem="invalid manifest", unreadable=unreadable)
    conflict = find_conflict([image], frozenset({A}), False)
    assert (conflict and conflict[0]) == (
        "could not determine the content of app:1 (invalid manifest)" if unreadable else None
    )


# the step on the host


@pytest.mark.parametrize("printed", [OLD, NEW])
def test_the_collector_lists_what_it_removes(printed: str) -> None:
    step = RunGarbageCollector("registry")
    change = ModelHost(given={Probe: "\n".join(line for line in printed.splitlines() if " eligible " in line)}).plan(
        step
    )
    assert change is not None
    assert change.summary == "remove 2 blobs"
    assert f"-blob {A}\n" in change.diff
    assert (
        ModelHost(given={Probe: "3 blobs marked, 0 blobs and 0 manifests eligible for deletion\n"}).plan(step) is None
    )
    assert "--delete-untagged" not in step.script(change)
    untagged = RunGarbageCollector("registry", untagged=True)
    assert '--delete-untagged "$config"' in untagged.script(change)


@pytest.mark.parametrize(("printed", "new"), [(OLD, B), (NEW, C)])
def test_the_collector_removes_only_approved_garbage(printed: str, new: str) -> None:
    """A tag was deleted, or an index of images without tags was pushed, after the approval."""
    approved = frozenset({A, B, C})
    assert ModelHost(given={Probe: printed}).plan(RunGarbageCollector("registry", approved=approved)) is not None
    with pytest.raises(StepFailed, match=f"{new} became unreferenced after the list .*; nothing was removed"):
        ModelHost(given={Probe: printed}).plan(RunGarbageCollector("registry", approved=approved - {new}))


# the order of a collection

INSPECTED: dict[str, Any] = {
    "Id": "c0ffee",
    "Name": "/registry",
    "Image": "sha256:1",
    "Config": {
        "Image": "registry:2.3.0",
        "Env": ["REGISTRY_STORAGE_DELETE_ENABLED=true"],
        "Cmd": ["/etc/docker/registry/config.yml"],
    },
    "HostConfig": {
        "RestartPolicy": {"Name": "always"},
        "PortBindings": {"5000/tcp": [{"HostPort": "8600"}]},
        "Binds": ["/opt/registry:/var/lib/registry"],
    },
    "State": {"Running": True},
}


class FakeHosts:
    """The host of the registry: records which steps are applied, and fails at one of them."""

    def __init__(self, mode: Mode = Mode.APPLY, data_dir: str = "/opt/registry", fails_at: str = "") -> None:
        self.site = site()
        self.mode = mode
        self.fails_at = fails_at
        self.applied: list[str] = []
        self.on_apply: Callable[[str], object] = lambda label: None
        host_config = {**INSPECTED["HostConfig"], "Binds": [f"{data_dir}:/var/lib/registry"]}
        self.container = {**INSPECTED, "HostConfig": host_config}

    def having(self, role: str) -> FakeHosts:
        return self

    def __iter__(self) -> Iterator[HostParameters]:
        return iter(self.site.having("registry"))

    def reading(self, name: str) -> HostFacts:
        images = {"sha256:1": {"Cmd": ["/etc/docker/registry/config.yml"]}}
        host = with_containers(self.container, images=images, tagged="sha256:1")
        host.given[RegistryFiles] = frozenset({"./blobs/sha256/aa/aa/data 1"})
        return host.mkdir("/srv/registry").mkdir("/srv/registry/docker/registry/v2").facts()

    def examine(self, read: Callable[[HostFacts], object]) -> dict[str, object]:
        return {"node1": read(self.reading("node1"))}

    def run(self, script: str, deadline: float = 0) -> dict[str, Output]:
        return {"node1": dry_run(OLD)}

    def apply(self, steps: list[Any], name: str = "", deadline: float = 0) -> None:
        self.applied.append(steps[0].label)
        self.on_apply(steps[0].label)
        if steps[0].label == self.fails_at:
            raise StepFailed(f"{steps[0].label} failed")


READ_ONLY, COLLECT, WRITABLE = "container registry (read-only)", "garbage in registry", "container registry (writable)"


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch) -> FakeRegistry:
    """The registry of the site, with one image."""
    registry = FakeRegistry()
    registry.push("app", "1", "layer")
    monkeypatch.setattr(Registry, "of", lambda site: registry)
    monkeypatch.setattr(StorageDirectory, "read", lambda self, registry: StoredFiles())
    monkeypatch.setattr(garbage.checks, "pullable", lambda hosts: CheckOutcome(True, "pulled"))
    return registry


def collect(hosts: FakeHosts, yes: bool = True) -> StepResult:
    (result,) = api.run(CollectGarbage(), hosts, hosts.mode, Approval(yes=yes))  # type: ignore[arg-type]
    return result


def test_garbage_is_collected_while_the_registry_is_read_only(registry: FakeRegistry) -> None:
    hosts = FakeHosts()
    result = collect(hosts)
    assert (result.host, result.status) == ("registry", Status.CHANGED)
    assert result.summary == "remove 2 blobs, 1.0 MB"
    assert hosts.applied == [READ_ONLY, COLLECT, WRITABLE]


@pytest.mark.parametrize(("mode", "status"), [(Mode.PLAN, Status.WOULD_CHANGE), (Mode.VERIFY, Status.OK)])
def test_garbage_is_shown_in_a_plan_and_is_no_drift(registry: FakeRegistry, mode: Mode, status: Status) -> None:
    hosts = FakeHosts(mode)
    assert collect(hosts).status is status
    assert hosts.applied == []


def test_a_refused_gate_leaves_the_container_alone(registry: FakeRegistry) -> None:
    hosts = FakeHosts()
    with pytest.raises(GateRefused, match="collect-garbage"):
        collect(hosts, yes=False)
    assert hosts.applied == []


def test_a_container_that_differs_is_not_recreated(registry: FakeRegistry) -> None:
    """It would become that of the parameters, without the gate of 7.3."""
    hosts = FakeHosts(data_dir="/srv/registry")
    with pytest.raises(StepFailed, match="keeps its images in /srv/registry"):
        collect(hosts)
    assert hosts.applied == []


def test_an_image_pushed_until_the_registry_is_read_only_is_protected(
    registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch
) -> None:
    def push(label: str) -> None:
        if label == READ_ONLY:
            manifest = Manifest("app", DOCKER_MANIFEST, C, b"", layers=(Descriptor("", A, 1),))
            registry.content["app"]["2"] = manifest

    hosts = FakeHosts()
    hosts.on_apply = push
    with pytest.raises(StepFailed, match="would remove parts of app:2"):
        collect(hosts)
    assert hosts.applied == [READ_ONLY, WRITABLE]


def test_content_that_the_collection_lost_is_reported(registry: FakeRegistry, monkeypatch: pytest.MonkeyPatch) -> None:
    (layer,) = registry.content["app"]["1"].layers

    def lose_layer(label: str) -> None:
        if label == COLLECT:
            monkeypatch.setattr(registry, "has_blob", lambda repository, digest: digest != layer.digest)

    monkeypatch.setattr(garbage, "check", lambda name, probe, mode, deadline: check(name, probe, deadline=0.0))
    hosts = FakeHosts()
    hosts.on_apply = lose_layer
    with pytest.raises(CheckFailed, match=f"1 of 3 are lost: app@{layer.digest}"):
        collect(hosts)


@pytest.mark.parametrize("error", [StepFailed("collecting failed"), KeyboardInterrupt()])
def test_the_registry_becomes_writable_after_any_error(error: BaseException) -> None:
    hosts = FakeHosts()
    with pytest.raises(type(error)), read_only(hosts):  # type: ignore[arg-type]
        raise error
    assert hosts.applied == [READ_ONLY, WRITABLE]


def test_a_second_interrupt_does_not_leave_the_registry_read_only(capfd: pytest.CaptureFixture[str]) -> None:
    finished: list[str] = []

    def interrupt_again(label: str) -> None:
        if label == WRITABLE:
            assert "making the registry writable again" in capfd.readouterr().err
            signal.raise_signal(signal.SIGINT)
            finished.append(label)

    hosts = FakeHosts()
    hosts.on_apply = interrupt_again
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores the signal
    try:
        with pytest.raises(KeyboardInterrupt), read_only(hosts):  # type: ignore[arg-type]
            signal.raise_signal(signal.SIGINT)
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, handler)
    assert finished == [WRITABLE]


def test_a_registry_that_stays_read_only_is_reported() -> None:
    hosts = FakeHosts(fails_at=WRITABLE)
    with (
        pytest.raises(ApplyFailed, match="the registry may still be read-only") as failed,
        read_only(hosts),  # type: ignore[arg-type]
    ):
        pass
    assert "run section 7.3" in str(failed.value)


def test_reason_of_a_refusal_is_escaped_in_html() -> None:
    assert "&lt;nil&gt;" in Garbage(refused="the dry run failed: <nil>")._repr_html_()


def test_a_container_that_runs_no_command_is_not_an_old_registry() -> None:
    with pytest.raises(StepFailed, match="registry --version` fails: oci runtime error"):
        read(Output("running=true\nunusable=oci runtime error\ncan=\n", "", 0))


def test_an_unknown_number_of_used_blobs_is_not_0() -> None:
    assert str(read(dry_run(""))) == "no garbage"


def test_an_invalid_digest_points_to_link_files() -> None:
    with pytest.raises(StepFailed, match="look for a `link` file"):
        read(dry_run("team/app\n", status=1, stderr="failed to mark: invalid checksum digest format"))
