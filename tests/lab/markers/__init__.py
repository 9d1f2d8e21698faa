"""Plant a unique marker in each kind of place, act on the cluster, and judge what has become of it.

A marker must still be readable, or be in the extracted backup, or have been named by the plan as lost or not saved.
Nothing here imports the product. It runs a `runbook` program, which may be that of another release:

    python -m tests.lab.markers --runbook PROGRAM --seed 1

scenes   the combinations of action, owner, state and kinds of place
owners   start an owner on the lab, and plant and read its markers
actions  the commands, and the judge
"""
