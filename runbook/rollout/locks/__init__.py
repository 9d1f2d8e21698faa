"""One `apply` of a cluster at a time: files on this machine, and a znode in its ensemble. Begin with `lock`."""
