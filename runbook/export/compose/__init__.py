"""Write the model as files for Docker Compose."""

from runbook._released import released_modules

released_modules(__name__)
