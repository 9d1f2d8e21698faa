"""Find Marathon's definitions, and read apps and pods into the model. Begin with `sources`, then `apps`."""
