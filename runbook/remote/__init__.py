"""Steps on hosts over SSH: compare the current with the desired state, and change only what differs.

Begin with `hosts`.

hosts        the hosts of a site: their facts, and steps on all of them at once or one at a time
engine/      Step and Change (the kinds of steps are in runbook/steps/), and their life on one host and in waves
gates/       approvals before disruptive changes
ssh/         the way to a host, and the framing that joins many pieces into one script
executions/  the scripts and requests of changes, as the record shows them
checks       claims about the cluster, polled until they hold
results      the results of a call, hosts x steps
trace        a line for each execution and request, for debugging
"""
