"""The former place of the steps, which are now in `runbook.steps`."""

from runbook._released import released_names

released_names(__name__)
