"""Steps on hosts over SSH: compare the current with the desired state, and change only what differs.

step.py     Step, the desired state of one thing on a host, and Change (the kinds of steps are in runbook/steps/)
hosts.py    the hosts of a site: steps on all of them at once or one at a time, and read-only scripts
engine.py   the life cycle of steps on one host: probe, plan, change, probe again
session.py  the connection to one host, with login.py, connection.py, transport.py, known_hosts.py, sudo.py, uploads.py
shell.py    quoting, and the framing that joins many pieces into one script
queries.py  commands whose output the probes of many steps share
streams.py  large binary output and input of a script
relay.py    uploads that hosts pass on to each other
results.py  the results of a call, hosts x steps
prediction.py  the summary of a step that depends on an earlier one
checks.py   claims about the cluster, polled until they hold
gates.py    approvals before disruptive changes
choices.py  what a plan resolved, and its apply keeps
"""
