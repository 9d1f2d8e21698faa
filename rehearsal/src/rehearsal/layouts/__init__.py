"""Running clusters with the files, variables, names and users that other tools give them.

No code of runbook takes part. `NAME.sh` configures the daemons of a layout, and `common.sh` has the stages.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Layout:
    """Where the services of a layout run. Every node has a slave and Docker."""

    name: str
    members: int
    """So many nodes, from the first on, have ZooKeeper, a master and Marathon."""
    registry: str
    """The node with the registry."""
    hostname: str
    """The name that Mesos reports for a node, as a format of `node`."""
    marathon_port: int = 8080
    dpkg: bool = False
    """The nodes get Debian's packages, and lose RPM and their profile."""
    without_systemd: str = ""
    """The node that boots with `upstart.py`, if there is one."""
    takes_programs: bool = True
    """The layout can run the user's own programs (`--packages`)."""


LAYOUTS = {
    layout.name: layout
    for layout in (
        Layout("ansible", members=1, registry="node3", hostname="{node.name}"),
        Layout("puppet", members=3, registry="node1", hostname="{node.name}.cluster.test"),
        Layout("chef", members=3, registry="node2", hostname="{node.address}", marathon_port=8090),
        Layout("debian", members=3, registry="node1", hostname="{node.name}", dpkg=True, without_systemd="node3"),
        Layout("containers", members=3, registry="node3", hostname="{node.address}", takes_programs=False),
    )
}

NODES = 3
"""The smallest number of nodes for a layout."""
