"""MySQL's image on a host that has another image under the same tag."""

from pathlib import Path

import pytest

from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.services.docker.steps import image_steps
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.steps import preparation
from runbook.site import ImageParameters
from tests.support.models.docker import with_image
from tests.support.recorded.docker import IMAGE, archive
from tests.support.samples.mysql_site import SECRETS, site


def loading(tag: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[FactStep]:
    """Return the steps of chapters 5 and 6 that load MySQL's image."""
    for name, value in SECRETS.items():
        monkeypatch.setenv(name, value)
    file = directory / "mysql.tar"
    image = ImageParameters.model_construct(tag=tag, file=file, sha256=archive(file, tag)[0])
    changed = site().model_copy(update={"images": {"mysql": image}})
    return image_steps(changed, changed.hosts[1])[0], preparation(changed)[0]


@pytest.mark.parametrize("tag", ["mysql:8", "mysql:lts"])
def test_a_tag_without_a_minor_version_does_not_move(tag: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for step in loading(tag, tmp_path, monkeypatch):
        assert step.plan_on(with_image("").facts(), frozenset()) is not None
        with pytest.raises(StepFailed, match="MySQL would open its data with the new image"):
            step.plan_on(with_image(IMAGE).facts(), frozenset())


def test_a_tag_with_a_minor_version_may_move(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for listing in ("apps", "pods"):
        monkeypatch.setattr(Marathon, listing, lambda marathon: [])
    for step in loading("mysql:5.7", tmp_path, monkeypatch):
        assert step.plan_on(with_image(IMAGE).facts(), frozenset()) is not None
