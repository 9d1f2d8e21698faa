"""The part `apps`: the definitions of Marathon's apps. Begin with `part`."""
