"""The parameter files of every release load: its example, and what its `adopt` wrote."""

from pathlib import Path

import pytest

from runbook.errors import ParameterError
from runbook.site import Site
from tests import adopted_files

RELEASES = Path(__file__).parents[2] / "payloads" / "parameters"


@pytest.mark.parametrize("release", sorted(RELEASES.iterdir()), ids=lambda path: path.name)
def test_parameters_of_a_release_load(release: Path) -> None:
    assert len(Site.load(release / "production.yml").hosts) >= 3


@pytest.mark.parametrize(
    "release",
    sorted({*RELEASES.glob("*.*.*"), RELEASES / "bd2606c"}),  # the other commits are no release, or have no `adopt`
    ids=lambda path: path.name,
)
def test_adopted_files_of_a_release_load(release: Path) -> None:
    refused = {}
    for name, text in adopted_files.read_files(release).items():
        try:
            Site.parse(text, adopted_files.PATH).warnings()
        except ParameterError as error:
            refused[name] = str(error)
    assert refused == {}
