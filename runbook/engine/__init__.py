"""The life of steps: read, plan, ask, read again, change and confirm, on many hosts.

Begin with `step`, which an author subclasses, `change`, which it plans, and `hosts`, which runs it.

applying/    the steps of each host, in waves
restarting/  one host after another; whether a daemon came back, and its rollback
undo/        what is open on a host, from a write to its confirmation
gates/       approvals before disruptive changes
checks       claims about the cluster, polled until they hold
results      the results of a call, hosts x steps; `outcomes` judges sections and runs by them
typed_events the journal's events about them, as types
"""
