"""The end of a restore that loses the lock of its site."""

from unittest.mock import Mock

import pytest

from runbook.errors import LockUnavailable
from runbook.operations.backup.restore_run import RestoreRun


def test_it_states_what_it_has_changed() -> None:
    undo = Mock()
    run = Mock(undo=undo, _restore_all=Mock(side_effect=LockUnavailable("the lock is lost")))
    with pytest.raises(LockUnavailable):
        RestoreRun.apply(run)
    undo.name_standing.assert_called_once()
    undo.end.assert_not_called()
