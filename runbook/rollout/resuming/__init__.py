"""The part of the runbook that a rollout runs, and how a later attempt continues it."""

from runbook._released import released_modules

released_modules(__name__)
