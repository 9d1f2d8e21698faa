"""Draw how an app, a service or a container ends, and what changes below it. Compare each entry with an observer.

The observer reads only what the processes write: a line with their configuration at each start.
Nothing here imports the product. It runs a `runbook` program, which may be that of another release:

    python -m tests.lab.endings --runbook PROGRAM --seed 1
"""
