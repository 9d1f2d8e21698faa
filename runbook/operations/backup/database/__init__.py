"""The part `database`: the site's MySQL."""

from runbook._released import released_modules

released_modules(__name__)
