"""Rules for the scripts that the product sends to hosts, and for its notebooks."""
