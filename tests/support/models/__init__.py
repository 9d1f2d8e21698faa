"""Hosts and clusters as data, on which the product decides without any script. Begin with `host`."""
