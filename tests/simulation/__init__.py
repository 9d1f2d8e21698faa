"""A search for violations of the three promises, on a model of a cluster. See docs/development/tests.md."""
