"""A real Kubernetes on the engine and the network of the lab."""
