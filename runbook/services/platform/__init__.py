"""What all services stand on: the disks, clocks, kernel, network and versions of a host. It has only `rules`."""
