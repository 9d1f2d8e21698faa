"""Mutation testing of the code that keeps the three promises: `make mutation`. See docs/development/tests.md."""
