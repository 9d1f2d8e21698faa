"""The rules of the catalogue of causes for Marathon and its apps. Begin with `instances` or `apps`."""
