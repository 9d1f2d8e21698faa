"""The former place of the queries that probes shared. Steps ask for facts instead."""

from runbook._released import released_names
from runbook._released.queries import Queries as Queries  # to be deleted with its last user
from runbook._released.queries import Query as Query  # to be deleted with its last user

released_names(__name__)
