"""The rules of every daemon, for a member. The catalogue reads this module last, so 'start it' is the last advice."""

from runbook.services.common.rules.shared import guards_of, rules_of
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost

RULES = rules_of(ZooKeeperOnHost)
GUARDS = guards_of(ZooKeeperOnHost)
