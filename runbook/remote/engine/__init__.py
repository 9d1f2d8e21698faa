"""The life of steps: read, plan, ask, read again, change and confirm, in waves on many hosts.

Begin with `fact_step`, which an author subclasses, and `change`, which it plans. Then read from the outside in:

- `rolling`: one host after another, in the order and with the checks of `turns`.
- `waves`: the gates and preconditions before each change. `limited` holds it to a reviewed plan.
- `run`: the steps of one host. It fetches their facts (`fetching`), and calls them through `probing`.
- `restarts`: whether a daemon came back. If not, `rollback` undoes what the `undo_log` lists.
"""
