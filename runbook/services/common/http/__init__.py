"""HTTP for all services of the cluster. Begin with `client`."""
