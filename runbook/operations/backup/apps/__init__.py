"""The part `apps`: the definitions of Marathon's apps."""

from runbook._released import released_modules

released_modules(__name__)
