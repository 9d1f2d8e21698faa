"""The former place of the queries that probes shared. Steps ask for facts instead."""

from runbook._released import released_names

released_names(__name__)
