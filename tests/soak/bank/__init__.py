"""The bank: backups and restores of a real MySQL 5.7 and MariaDB while clients use them. It needs no lab.

- `schedule`: the rounds that follow from a seed
- `driver`: performs them, with the `commands` of the product, on a `host`
- `clients`: transfer money, register customers, reload a catalog and hold transactions open
- `books`: reads the tables, from the server and from backups
- `observations`: everything that was seen, as data
- `judge`: finds the violations in these data, and `report` prints them

Nothing here imports `runbook`: it runs only as a command.
"""
