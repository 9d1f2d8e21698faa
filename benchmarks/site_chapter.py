"""The chapter of a simulated site in `many_sites`: the 12 steps of `workload` on each of its hosts."""

from benchmarks.fleet import Fleet
from benchmarks.workload import steps_of
from runbook import ApplyResult, Chapter, section


class Agents(Chapter):
    """The parameter files lie in a directory below that of the hosts."""

    number, title = "0", "Agents"

    @section("0.1", "Configure the agents")
    def converge(self) -> ApplyResult:
        steps = steps_of(Fleet.read(self.site.file.absolute().parents[1]))
        return self.hosts().apply(lambda host: steps(host.address), "converge")
