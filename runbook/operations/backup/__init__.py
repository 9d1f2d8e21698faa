"""Back up a cluster, and restore it. docs/backup-format.md describes what is written. Begin with `part`, then `saving`.

- `saving`, `restoring`: the methods of the notebooks `backup`, `prove_backup` and `restore`.
- `restore_run`: the order in which a restore checks, asks, saves and changes.
- `undo`: what a restore saves first, and how it is remembered until its end.
- `arguments`: what their parameters share, and how they find a backup.
- `part`: what every part of a backup can do. `parts`: the list of them, in the order of restoring.
- `moments`: the time of `--before`, and the age of a backup.
- `selection`: what a run is limited to.
- `addresses`: the addresses of the hosts when the backup was made, and now.
- Each other module or package is a part, or serves one.

MySQL's clients may write during a restore. So that part compares again under its own locks, and gets a new plan or a
new copy from the run (`Clearance`). Before and after each change, the run updates its entry in the store and its
`standing` in the journal, so both hold however it ends. `UndoOrder` derives the way back from the entries of all runs.
"""
