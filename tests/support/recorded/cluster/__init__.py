"""Record what the rules read from a cluster, and replay it. tests/payloads/troubles/README.md has the method."""
