"""Which versions are supported, and how a cluster gets from one to another. Begin with `table`.

table        the supported versions, and those that must not meet
routes       which changes of a version are allowed, and the route across components
inventory    what is installed and what runs on the hosts
review       the findings of `runbook check` and `cluster_check`
order        the preconditions that keep the order of an upgrade
steps        the packages whose change of version is an upgrade
"""
