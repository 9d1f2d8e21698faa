"""Chapter 0: the planned cluster and the state of its hosts.

Begin with `chapter`. The command `runbook status` begins in `status`.

chapter      the methods of the notebook
preflight    whether files and hosts are ready; `host_report` asks the hosts, `checks` evaluates their answers
leftovers    what a manual installation left on the hosts
"""
