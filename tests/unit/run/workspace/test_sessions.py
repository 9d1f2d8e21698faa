"""Whatever people do in `runbook open`, the host's changes, the journal, the header and the kept notebooks agree.

`pytest -m slow -k '[SEED]'` repeats a failure.
"""

import pytest

from tests.support.running.entries import shop_in
from tests.support.running.sessions.judge import Judge
from tests.support.running.sessions.moves import draw_daemon_moves, draw_moves
from tests.support.running.sessions.playing import Person

pytestmark = pytest.mark.slow
LONG = pytest.mark.long(part="entries")
IN_CI = (1, 12, 19, 23)
DAEMON_IN_CI = 7


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=() if seed in IN_CI else LONG) for seed in range(1, 31)])
def test_the_record_of_a_history_is_true(tmp_path, seed):
    moves = draw_moves(seed)
    print(f"seed {seed}: {moves}")  # shown also if the history does not reach its end
    with shop_in(tmp_path) as shop:
        history = Person(shop).play(moves)
    if violations := Judge(history, shop.record).find_violations():
        pytest.fail("\n".join([f"seed {seed}", *(f"  {played}" for played in history), *violations]), pytrace=False)


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=() if seed == DAEMON_IN_CI else LONG) for seed in range(1, 9)]
)
def test_each_change_of_a_daemon_is_shown_in_its_cell(tmp_path, seed):
    moves = draw_daemon_moves(seed)
    print(f"seed {seed}: {moves}")
    with shop_in(tmp_path) as shop:
        history = Person(shop).play(moves)
    if violations := Judge(history, shop.record).find_unseen_changes():
        lines = (f"  {played}  {played.daemon[1]}" for played in history)
        pytest.fail("\n".join([f"seed {seed}", *lines, *violations]), pytrace=False)
