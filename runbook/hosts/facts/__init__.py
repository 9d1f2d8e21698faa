"""The state of a host as typed facts: each has a small request, a static script, and one parser.

Begin with `fact`, then `host`.

    match host[Unit("docker")]:
        case Found(unit): ...
        case Missing(): ...
        case Unknown(cause): ...

There is one module for each subject. This package knows nothing of SSH: `engine.applying.fetching` runs its scripts.
Facts may contain secrets. They stay in memory, and their `repr` leaves out what may be one.
"""

from runbook.hosts.facts.fact import Fact as Fact
from runbook.hosts.facts.fact import FactAnswer as FactAnswer
from runbook.hosts.facts.fact import FactUnknown as FactUnknown
from runbook.hosts.facts.fact import Found as Found
from runbook.hosts.facts.fact import Missing as Missing
from runbook.hosts.facts.fact import SingleFact as SingleFact
from runbook.hosts.facts.fact import Unknown as Unknown
from runbook.hosts.facts.host import HostFacts as HostFacts
