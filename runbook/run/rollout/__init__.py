"""Rollouts: chapters in order, under the lock of their cluster. Begin with `start`, then `run`.

start              begin a rollout, or continue one that failed
request            the typed options of a rollout
preparation        choose the notebooks, validate and hash, before there is a record
run, notebooks     run the chosen notebooks in order
kernels/           papermill's engine: a kernel for each notebook, masked secrets, true cell states, how it stops
resuming/          the chosen sections and hosts, and what an earlier attempt completed
approvals/         how gates are answered
locks/             one `apply` of a cluster at a time
startup            what the runbook changes in its own processes
own_code           the user's own chapters, validated before any notebook runs
anchors            the hashes of closed records, in ZooKeeper and in the system logs of hosts
signals            the signals that end a command
recording          a record while it is written: directory, journal and lock
parameter_cells, masking the parameters and the secrets in a notebook; notebook_copy: its file
progress, finished   the display on the terminal, and what a command prints at its end
"""
