"""`verify` needs no archive: it verifies what it can, and records the rest as not evaluated."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import ManifestUnknown, ParameterError
from runbook.services.docker.steps import image_steps
from runbook.services.registry import checks
from runbook.services.registry.client import Registry
from runbook.site import Site
from runbook.site.files import UNKNOWN_SHA256
from runbook.steps.images import apply_images
from tests.support.models.docker import with_image, without_docker
from tests.support.models.host import on_models
from tests.support.recorded.docker import images_site


def planned(site: Site, mode: Mode, image: str, monkeypatch: pytest.MonkeyPatch) -> dict[str, str | None]:
    """Return the summary of each step of node2, if Docker there has `image` under every tag."""
    summaries: dict[str, str | None] = {}

    def apply(hosts: Hosts, steps: Any, **_: Any) -> None:
        for step in steps(hosts.members[0]):
            change = with_image(image).plan(step)
            summaries[step.label] = change and change.summary

    monkeypatch.setattr(Hosts, "apply", apply)
    apply_images(Hosts.of(site, mode=mode).only("node2"), lambda host: image_steps(site, host), {"docker"})
    return summaries


def test_only_the_tag_is_verified_without_the_archive(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]
) -> None:
    site = images_site(tmp_path)
    (tmp_path / "mysql.tar").unlink()
    assert planned(site, Mode.VERIFY, "sha256:1", monkeypatch) == {
        "image centos:7.2.1511": "upload and load centos.tar, in place of another image of this tag",
        "image mysql:5.7.13": None,
    }
    (check,) = (event for event in emitted if event["event"] == "check")
    assert (check["holds"], check["evaluated"]) == (False, False)
    assert [event["status"] for event in emitted if event["event"] == "step"] == ["skipped"]
    assert ("mysql.tar" in check["evidence"], "centos" in check["evidence"]) == (True, False)
    assert planned(site, Mode.VERIFY, "", monkeypatch)["image mysql:5.7.13"] == (
        "load mysql.tar, once it is on this machine"
    )


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
def test_other_modes_need_the_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: Mode) -> None:
    site = images_site(tmp_path)
    (tmp_path / "mysql.tar").unlink()
    with pytest.raises(ParameterError, match=r"mysql\.tar"):
        planned(site, mode, "sha256:1", monkeypatch)


def adopted(directory: Path) -> Site:
    """Return a site whose images never had an archive."""
    site = images_site(directory)
    for file in directory.glob("*.tar"):
        file.unlink()
    images = {key: image.model_copy(update={"sha256": UNKNOWN_SHA256}) for key, image in site.images.items()}
    return site.model_copy(update={"images": images})


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
def test_an_adopted_image_needs_an_archive_only_if_a_host_lacks_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: Mode
) -> None:
    site, models = adopted(tmp_path), {"node2": with_image("sha256:1")}
    on_models(monkeypatch, models.get)
    assert set(planned(site, mode, "sha256:1", monkeypatch).values()) == {None}
    for host in (with_image(""), without_docker()):
        models["node2"] = host
        with pytest.raises(ParameterError, match=r"mysql\.tar"):
            planned(site, mode, "", monkeypatch)


def test_nothing_is_pushed_without_an_archive(tmp_path: Path, emitted: list[events.Event]) -> None:
    hosts = Hosts.of(adopted(tmp_path), mode=Mode.APPLY)
    with checks.recording_push(hosts):
        outcome = checks.round_trip(hosts)
    assert (outcome.holds, outcome.evaluated, emitted) == (False, False, [])


@pytest.mark.parametrize(
    ("archives", "pushed", "holds", "evaluated"),
    [
        ("none", "mysql", True, True),
        ("none", "", False, False),
        ("saved", "mysql", True, True),
        ("saved", "", False, False),
        ("supplied", "", False, True),
    ],
)
def test_the_pushed_image_is_looked_for_without_archives(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, archives: str, pushed: str, holds: bool, evaluated: bool
) -> None:
    def manifest(repository: str, tag: str) -> SimpleNamespace:
        if repository != pushed:
            raise ManifestUnknown("MANIFEST_UNKNOWN")
        return SimpleNamespace(repository=repository, digest="sha256:1")

    site = adopted(tmp_path) if archives == "none" else images_site(tmp_path)
    if archives == "saved":
        site = site.model_copy(update={"software": tmp_path})
    monkeypatch.setattr(Registry, "of", lambda site: nullcontext(SimpleNamespace(manifest=manifest)))
    monkeypatch.setattr(checks, "on_disk", lambda *_: CheckOutcome(True, "complete"))
    outcome = checks.round_trip(Hosts.of(site, mode=Mode.VERIFY))
    assert (outcome.holds, outcome.evaluated, outcome.allowed) == (holds, evaluated, evaluated)
