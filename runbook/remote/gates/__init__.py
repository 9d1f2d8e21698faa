"""Approvals before disruptive changes: the question, who may answer it, and its dialog."""

from runbook._released import released_modules

released_modules(__name__)
