"""The result of an export, as text, HTML and JSON, and what `accept` closes in it."""

from runbook._released import released_modules

released_modules(__name__)
