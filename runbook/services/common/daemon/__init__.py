"""A packaged daemon: how it is launched, its flags, and the steps that configure and restart it."""

from runbook._released import released_modules

released_modules(__name__)
