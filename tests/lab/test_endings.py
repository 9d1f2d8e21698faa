"""Every entry agrees with an observer on what stays up, and on what is in force. `endings/` has the scenes."""

import sys
from pathlib import Path

import pytest

from tests.lab.endings.play import Play
from tests.lab.endings.scenes import draw_scenes


@pytest.mark.long(part="troubles")
@pytest.mark.usefixtures("operate")
def test_all_entries_agree_with_an_observer(lab, tmp_path):
    wrong = Play(lab, draw_scenes(1), Path(sys.executable).with_name("runbook"), tmp_path).find_wrong_entries()
    assert not {str(scene): entries for scene, entries in wrong.items() if entries}
