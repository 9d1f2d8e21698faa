"""Back up a cluster, and restore it. docs/backup-format.md describes what is written.

- `part`: what every part of a backup can do. `parts`: the list of them, in the order of restoring.
- `selection`: what a run is limited to.
- `addresses`: the addresses of the hosts when the backup was made, and now.
"""
