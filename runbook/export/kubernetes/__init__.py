"""Write the model as objects of Kubernetes."""

from runbook._released import released_modules

released_modules(__name__)
