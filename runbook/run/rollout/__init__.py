"""Rollouts: chapters in order, under the lock of their cluster. Begin with `start`, then `run`.

start         begin a rollout, or continue one that failed
request       the typed options of a rollout
server        start the fork server of their kernels
preparation   choose the notebooks, validate and hash, before there is a record
own_code      the user's own chapters, validated before any notebook runs
validation    the problems of a working directory that its files alone show
run           run the chosen notebooks in order, or `side_by_side`
interrupting  what a signal does to them
"""
