"""No data is lost or left out of a backup unannounced. `markers/` has the scenes and the judge."""

import sys
from pathlib import Path

import pytest

from tests.lab.markers.actions import Play
from tests.lab.markers.owners import Owner
from tests.lab.markers.scenes import draw_scenes, list_scenes
from tests.support.lab.chapters import changed

SEED = 2
SCENES = [*draw_scenes(SEED), *(pytest.param(scene, marks=pytest.mark.long(part="backups")) for scene in list_scenes())]


@pytest.mark.usefixtures("operate")
@pytest.mark.parametrize("scene", SCENES, ids=str)
def test_each_marker_is_readable_or_saved_or_was_named(lab, site_file, tmp_path, scene):
    program = Path(sys.executable).with_name("runbook")
    faults, plan = Play(Owner(lab, scene), program, changed(site_file, tmp_path), tmp_path).find_faults()
    assert not faults, plan
