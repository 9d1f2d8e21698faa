"""HTTP for all services of the cluster."""
