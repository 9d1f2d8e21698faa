"""Apply the steps of one call. Read from the outside in:

- `waves`: the gates and preconditions before each change. `limited` holds it to a reviewed plan.
- `run`: the steps of one host, each a `step_run`, with their facts (`fetching`).
  Its parts are `host_progress`, `planning`, `wave_script` and `script_runner`.
- `safe_point`: where Ctrl-C ends a call.
"""
