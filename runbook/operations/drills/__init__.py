"""Failover drills: cause a fault, compare its effect with the prediction, and end it. Begin with `chapter`.

- `scenario`: which daemons each drill affects, and the predicted effect.
- `faults`: the steps that begin and end a fault.
- `removal`: whether Mesos has removed the slave of a victim.
- `observer`: what clients see meanwhile.
- `chapter`: the methods of the notebook `failover_drill`.
"""

from runbook.operations.drills.chapter import FailoverDrill

__all__ = ["FailoverDrill"]
