"""Real programs on the loopback, from Debian or `conda_forge`."""
