"""Find Marathon's definitions, and read apps and pods into the model."""

from runbook._released import released_modules

released_modules(__name__)
