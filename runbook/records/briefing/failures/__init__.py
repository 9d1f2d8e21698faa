"""Why a run failed, the state that it left, and the next command.

`reading.py` finds the failures in a record, `merging.py` keeps one for each cause, and `text.py` words them.
"""

from runbook.records.briefing.failures.text import lines

__all__ = ["lines"]
