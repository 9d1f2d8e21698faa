"""An app that reports what it sees, its definitions, and the three platforms that run it."""
