"""Rollouts: chapters in order, under the lock of their cluster.

start, resuming    begin a rollout, or continue one that failed
request            the typed options of a rollout
preparation        choose the notebooks, validate and hash, before there is a record
scope              the chosen sections and hosts, and what an earlier attempt completed
run, notebooks     run the chosen notebooks in order, each in its own kernel
engine, execution  papermill's engine: kernels over Unix sockets, masked secrets, true cell states
kernel             the Jupyter kernel of a notebook, forked by fork_server through forked_kernels
kernelspecs, startup     the Python of kernels, and what the runbook changes in its own processes
own_code           the user's own chapters, validated before any notebook runs
anchors            the hashes of closed records, in ZooKeeper and in the system logs of hosts
signals            the signals that end a command
recording          a record while it is written: directory, journal and lock
notebook_copy, masking   the notebook of a chapter that was opened by hand, without its secrets
lock               one `apply` of a cluster at a time: lock_files on this machine, ensemble_lock in ZooKeeper, holder
progress, finished   the display on the terminal, and what a command prints at its end
"""
