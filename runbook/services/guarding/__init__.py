"""The guards of the cluster's daemons, for steps that do not bring their own, as in a user's chapter.

Begin with `step`.

- `step`: a step that is judged by the step of the daemon's chapter.
- `daemons`: for each daemon, that step, the order of its hosts, and when a host is back.
"""
