"""Restart daemons safely.

- `rolling`: one host after another, in the order and with the checks of `turns`.
- `restarts`: whether a daemon came back. If not, `rollback` undoes the change; without a restart, `untried` does.
"""
