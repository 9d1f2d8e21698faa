"""The part `data`: the directories of the hosts to which apps write."""

from runbook._released import released_modules

released_modules(__name__)
