"""The slaves of Mesos (chapter 3). A change must keep their tasks, or name those that it ends at a gate.

Begin with `rolling`, which `chapter` calls to change one slave after another:

1. `forecast` predicts the `effect` of the new settings. A slave must keep those of its `registration` (see `info`).
2. `steps` turns a forecast into steps and their gate. `reset` has those that register a slave under a new id.
3. `guards` repeats the forecast just before the restart.
4. `checks` and `tasks` find whether the slave is back with its tasks. `offers` checks what it offers.

`maintenance` takes a slave out of service for a drain.
"""
