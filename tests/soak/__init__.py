"""The soak: random real commands and faults on the lab, watched by an observer that shares no code with the product.

- `schedule`: the rounds that follow from a seed
- `driver`: performs them, with `commands` and `faults`, on the `cluster`
- `observer`: writes to ZooKeeper and MySQL, and watches leaders, daemons and tasks
- `journal`: reads records as docs/record-format.md describes them
- `observations`: everything that was seen, as data
- `judge`: finds the violations in these data, and `report` prints them
- `bank`: a second soak, of backups and restores of a database in use

A seed does not repeat timing or leaders. The observer can miss events shorter than a second, and daemons fail only
between commands. The soak never approves `move-app-data`, and restores no software, data directories or znodes.

Nothing here imports `runbook`: it runs only as a command.
"""
