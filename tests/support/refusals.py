"""The text of a refusal of wrong input."""

THEN = "\n  Now:         No host or service was changed.\n  Next:        "
"""What stands between its message and its hint."""
