"""MySQL as a Docker task of Marathon (document 6)."""

from runbook._released import released_names

released_names(__name__)
