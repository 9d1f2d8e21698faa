"""Each failure of `failures/` is provoked, and ended by the next action that it has printed."""

from pathlib import Path

import pytest

from rehearsal import Lab
from tests.lab.failures.play import play
from tests.lab.failures.table import SCENES

pytestmark = [pytest.mark.long(part="failures"), pytest.mark.usefixtures("operate")]


@pytest.mark.filterwarnings("ignore:.*use of forkpty:DeprecationWarning")  # the child at once runs another program
@pytest.mark.parametrize("name", SCENES)
def test_the_printed_action_ends_the_failure(name: str, lab: Lab, tmp_path: Path) -> None:
    result = play(SCENES[name], lab, tmp_path / "work", tmp_path)
    assert not result.faults, (tmp_path / f"{name}.log").read_text()
