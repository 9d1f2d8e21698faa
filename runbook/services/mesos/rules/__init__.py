"""The rules of the catalogue of causes for masters and slaves. Begin with `masters` or `slaves`."""
