"""The life of steps: read, plan, ask, read again, change and confirm, in waves on many hosts."""

from runbook._released import released_modules

released_modules(__name__)
