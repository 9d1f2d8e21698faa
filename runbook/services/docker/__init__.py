"""Docker on the hosts of a site (document 5)."""

from runbook._released import released_names

released_names(__name__)
