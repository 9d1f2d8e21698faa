"""The life of steps: read, plan, ask, read again, change and confirm, in waves on many hosts."""
