"""Write the model as objects of Kubernetes. Begin with `writer`."""
