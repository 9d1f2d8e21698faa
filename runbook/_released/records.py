"""The wording of records of the first release (format 1), and today's for the same things."""

from __future__ import annotations

FORMER_FIELDS = {"hint": ("remedy",)}
"""The earlier names of fields of journal entries."""
