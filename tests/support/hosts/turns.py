"""A rolling change with the checks that only a daemon of the cluster passes."""

from runbook.engine.restarting.turns import Turns


def take_turns(hosts, steps, *, until, works=None, patience=60.0, **checks):
    turns = Turns(hosts.members, until=(until,), works=(works or until,), patience=patience, **checks)
    return hosts.take_turns(steps, turns)
