"""Transitional: import from `runbook.facts.daemons`."""

from runbook.facts.daemons import ProcessSearch as ProcessSearch
from runbook.facts.daemons import daemon_processes as daemon_processes
from runbook.facts.daemons import main_pid as main_pid
