"""`runbook adopt`: read an existing cluster over SSH, and write the parameter file that describes it.

Begin with `adoption`.

survey       what is read on a host: its packages, its daemons and their flags
member       what is read of its ZooKeeper
reports      what a daemon reports about itself over the network
listing      the cluster's own lists of masters, slaves, instances and frameworks
discovery    all hosts of a cluster, beginning with any of them
parameters   the values of the parameters, from what the hosts reported
draft        the parameters while they are being read
reconciling  where the hosts differ from the lists of members, masters, slaves and instances
ensemble     the section `zookeeper`
mesos        the section `mesos`
declared     `flags` and `settings`, for the site or for single hosts
workload     the apps and pods that Marathon reports
apps         Marathon's apps, the app of MySQL, and the secrets in their environment
containers   the registry and its web UI
mistakes     mistakes of the 2016 guide in a cluster that was set up as it describes
differences  what `verify` would report with these parameters
inventory    the table of what was found, what could not be asked, and what the runbook can do
nightly      backups, the notification and copies of secrets, on request
writing      the commented file
adoption     the whole procedure
"""

from runbook.operations.adopt.adoption import Adoption, adopt
from runbook.operations.adopt.discovery import Access
from runbook.operations.adopt.inventory import FoundService, ServiceInventory

__all__ = ["Access", "Adoption", "FoundService", "ServiceInventory", "adopt"]
