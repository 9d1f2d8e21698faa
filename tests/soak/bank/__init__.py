"""The bank: backups and restores of a real MySQL 5.7 and MariaDB while clients use them. It needs no lab.

- `schedule`: the rounds that follow from a seed
- `driver`: performs them, with the `commands` of the product, on a `host`
- `clients`: transfer money, register customers, reload a catalog and hold transactions open
- `books`: reads the tables, from the server and from backups
- `observations`: everything that was seen, as data
- `judge`: finds the violations in these data, and `report` prints them

Each round has a *plot*, the events during the restore:

- `bystanders`, `parents`: Clients write to unselected tables.
- `overlooked`, `pausing`, `late`, `last-moment`: A client writes to selected tables, at different moments.
- `forgotten`, `slow`: A transaction stays open.
- `killed`: The command is killed around the switch.

`judge` has the rules:

- Data: `sums_agree`, `acknowledged_rows_are_kept`, `children_keep_their_parents`, `swapped_tables_stay_apart`
- Backups: `backups_are_of_one_moment`, `marked_databases_give_no_complete_backup`
- Commands: `refusals_change_nothing`, `restores_are_whole`, `commands_end_orderly`, `commands_succeed_without_clients`,
  `commands_succeed_among_clients`

Nothing here imports `runbook`: it runs only as a command.
"""
