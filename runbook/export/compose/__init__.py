"""Write the model as files for Docker Compose."""
