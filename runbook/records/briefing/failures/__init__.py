"""Why a run failed, the state that it left, and the next action.

`reading.py` finds the failures in a record, and `merging.py` keeps one for each cause. `state.py` works out how things
stand, and `way_on.py` what to do. `text.py` puts all that into the shape of `runbook.views.failure`.
"""

from runbook.records.briefing.failures.text import describe_run, lines

__all__ = ["describe_run", "lines"]
