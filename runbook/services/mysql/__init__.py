"""MySQL as a Docker task of Marathon (document 6)."""
