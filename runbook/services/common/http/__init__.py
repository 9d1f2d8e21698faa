"""HTTP for all services of the cluster."""

from runbook._released import released_modules

released_modules(__name__)
