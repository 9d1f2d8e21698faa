"""The life of steps: read, plan, ask, read again, change and confirm, in waves on many hosts.

Begin with `fact_step`, which an author subclasses, and `change`, which it plans. Then read from the outside in:

- `rolling`: one host after another, in the order and with the checks of `turns`.
- `waves`: the gates and preconditions before each change. `limited` holds it to a reviewed plan.
- `run`: the steps of one host, each a `step_run`. It fetches their facts (`fetching`), and calls them (`probing`).
  Its parts are `host_progress`, `planning`, `wave_script` and `script_runner`.
- `life_cycle`: what is open on a host, from a write to its confirmation. `undo_log` keeps that in the `host_note`,
  and `reconciling` compares it with the host.
- `restarts`: whether a daemon came back, by the rules of `restart_verdict`. If not, `rollback` undoes the change;
  without a restart, `untried` does.
- `safe_point`: where Ctrl-C ends a call.
"""
