"""Find Marathon's definitions, and read apps and pods into the model."""
