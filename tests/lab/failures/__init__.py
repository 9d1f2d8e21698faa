"""Sixty failures on the lab: each is provoked, its output is kept, and its next action is followed as printed.

- `scene`: how a failure is declared, with its answer key
- `inputs`, `logins`, `rollouts`, `apps`, `operations`, `restores`: the scenes; `table` has them all
- `desk`: a scene's working directory, with a `terminal` and a `kernel`
- `reading`: the next action in an output
- `play`: one scene from its provocation to its undo

`python -m tests.lab.failures [NAMES] --into DIR` plays them without pytest.
"""
