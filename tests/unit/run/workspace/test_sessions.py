"""Whatever people do in `runbook open`, each run's record agrees with what happened on the host and in Marathon.

`pytest -m slow -k '[SEED]'` repeats a failure.
"""

import pytest

from tests.support.running.entries import shop_in
from tests.support.running.sessions.judge import Judge
from tests.support.running.sessions.moves import draw_errands
from tests.support.running.sessions.playing import Person

pytestmark = pytest.mark.slow
LONG = pytest.mark.long(part="entries")
IN_CI = (3,)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=() if seed in IN_CI else LONG) for seed in range(1, 31)])
def test_the_record_of_each_run_is_true(tmp_path, seed):
    errands = draw_errands(seed)
    print(*errands, sep="\n")  # shown also if the series does not reach its end
    with shop_in(tmp_path) as shop:
        person = Person(shop)
        person.play(errands)
    if violations := Judge(person.runs, shop.log.read_text()).find_violations():
        lines = (f"  {run.errand}: {run.statuses}" for run in person.runs)
        pytest.fail("\n".join([f"seed {seed}", *lines, *violations]), pytrace=False)
