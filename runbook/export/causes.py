"""The causes of remarks that several readers and writers share. Decision files store their names."""

from runbook.export.ledger import Cause, Harm, Need

NEEDS_MESOS = Cause("needs-mesos", "The definition cannot be exported as it is", Harm.OUTAGE, Need.REPAIR)
NO_EQUIVALENT = Cause("no-equivalent", "A setting has no equivalent in the target", Harm.BEHAVIOUR)
DETAIL = Cause("detail", "The target differs in a detail", Harm.NONE, Need.NOTHING)
CHECK = Cause("check", "A health or readiness check is not exported", Harm.BEHAVIOUR)
DATA = Cause("data", "Data must be copied", Harm.DATA_LOSS)
OLD_CLUSTER = Cause("old-cluster", "The app depends on a name or service of the old cluster", Harm.OUTAGE)
EXPOSURE = Cause("exposure", "More clients could reach the app than before", Harm.EXPOSURE)
BALANCER = Cause("load-balancer", "A route or setting of the load balancer has no successor", Harm.OUTAGE)
ADDRESS = Cause("address", "A port or virtual address cannot be kept", Harm.OUTAGE)
NEW_ADDRESS = Cause("new-address", "Clients need a new address", Harm.NONE, Need.NOTHING)
