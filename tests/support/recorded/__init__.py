"""Readers of what real programs have answered, in tests/payloads/."""
