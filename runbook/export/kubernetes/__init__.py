"""Write the model as objects of Kubernetes."""
