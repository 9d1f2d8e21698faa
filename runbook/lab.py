"""The former place of the lab, which is now the package `rehearsal`."""

from runbook._released import released_names

released_names(__name__)
