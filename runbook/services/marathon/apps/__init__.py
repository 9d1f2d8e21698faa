"""The apps that Marathon runs.

Begin with `deployments`, where an app is a step. `own_apps` applies the operator's apps in the order of their
dependencies, as a section of `chapter`.

- Before a change: `validity` finds what Marathon would refuse. `capacity`, `fit` and `room` find whether the tasks fit.
  `data`, `shared_data` and `images` choose the gate of a change that endangers data, and `task_data` finds what only
  the containers show. `ended_tasks` does so for a step on a host. `replacing` adds the gate of a change that cancels a
  deployment.
- After it: `completeness` and `checks` find whether the app runs. `diagnose` and `waiting` explain why it does not, and
  `rollback` offers the way back.
- The demonstrations of the chapters use `temporary` and `recovery`.
"""
