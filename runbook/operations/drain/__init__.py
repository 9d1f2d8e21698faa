"""Drain slaves for maintenance, and return them. Begin with `chapter`.

- `placement`: which tasks move where, and which cannot move.
- `plan`: what the drain of one slave will do, and its gates.
- `steps`: move the tasks of one app.
- `surplus`: the instances that a drain has added, for the run after a failure.
- `quorums`, `command`: whether the operator's command may run, and how it is run.
- `chapter`: the procedures, and the methods of the notebooks `drain_slaves` and `return_slaves`.
"""

from runbook.operations.drain.chapter import DrainSlaves, ReturnSlaves

__all__ = ["DrainSlaves", "ReturnSlaves"]
