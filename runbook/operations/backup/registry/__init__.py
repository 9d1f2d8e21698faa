"""The part `registry`: tags, manifests and blobs."""

from runbook._released import released_modules

released_modules(__name__)
