"""The targets of test_damage.py: for each part of a backup, something to save, ways to damage it, and a reader.

Nothing here imports `runbook`. Nodes are reached without SSH, and services by their own protocols.
"""
