"""Write the model as files for Docker Compose. Begin with `writer`."""
