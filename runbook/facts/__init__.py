"""The state of a host as typed facts: each has a small request, a static script, and one parser.

Begin with `fact`, then `host`.

    match host[Unit("docker")]:
        case Found(unit): ...
        case Missing(): ...
        case Unknown(cause): ...

There is one module for each subject. This package knows nothing of SSH: `remote.engine.fetching` runs its scripts.
Facts may contain secrets. They stay in memory, and their `repr` leaves out what may be one.
"""

import sys
from types import ModuleType

from runbook.facts.fact import Fact as Fact
from runbook.facts.fact import FactAnswer as FactAnswer
from runbook.facts.fact import FactUnknown as FactUnknown
from runbook.facts.fact import Found as Found
from runbook.facts.fact import Missing as Missing
from runbook.facts.fact import SingleFact as SingleFact
from runbook.facts.fact import Unknown as Unknown
from runbook.facts.host import HostFacts as HostFacts
from runbook.facts.lines import Facts, facts


class _CallablePackage(ModuleType):
    """`runbook.facts` is also the released function `facts`, which the import of this package would hide."""

    def __call__(self, text: str) -> Facts:
        return facts(text)


sys.modules[__name__].__class__ = _CallablePackage
