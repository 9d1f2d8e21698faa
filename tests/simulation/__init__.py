"""A search for violations of the three promises, on a model of a cluster. See docs/development/tests.md.

A scenario has up to three turns of edits, incidents, plans and applies (`moves.py`), with crashes at any journal entry.
It ends with a rerun without faults. It covers chapters 1 to 4 and 6, a Mesos upgrade, drains, `change_members`, backups
and restores. A *history* is six or more runs about one daemon, with reboots and manual edits between them.

It does not cover shell text, kernels, threads, locks, record files or masking. Nor does it cover chapters 0, 7 and 8,
chapter 4 beyond own apps, chapter 5 beyond the wait for tasks, drills, `move_registry`, ZooKeeper 3.5, observers,
Marathon failovers, or the removal of a silent slave. Its backups are unencrypted, without software, images, databases,
data directories, proofs or pruning.

With seed 1, `--defects` finds each defect within about 500 scenarios. If its test becomes slow, copy the new numbers to
`found_by`. On a busy 2.6 GHz Xeon, a scenario takes 25 to 200 ms of CPU (`--scenarios 5000 --seed 31`), and a history
1.3 s. `make test` plays about 180.
"""
