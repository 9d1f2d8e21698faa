"""Inputs that are made for tests: sites, records, backups, definitions and keys."""
