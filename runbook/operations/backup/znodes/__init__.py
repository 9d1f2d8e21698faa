"""Marathon's state in ZooKeeper, as a part of a backup. Begin with `part`."""
