"""Docker on the hosts of a site (document 5)."""
