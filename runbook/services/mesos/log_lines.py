"""Lines in the logs of masters and slaves that checks wait for."""

import re

from runbook.services.common.logs import Milestones

DESTROYED = re.compile(
    r"Failed to update resources for container \S+ of executor '(\S+)' of framework \S+, destroying container"
)
"""The log line of a slave that ends a task when it restarts. The group is the id of the executor.

A similar line, "on status update for terminal task", is about a task that had ended before, such as with Docker."""

UNIFIED_CGROUP = (
    "/proc/self/cgroup has a line `0::`, which this Mesos cannot parse: each restart of its slave then ends the "
    "Docker tasks"
)
"""The warning for a kernel with the unified hierarchy of cgroups (src/linux/cgroups.cpp of 0.28.0)."""

ELECTION: Milestones = {
    "contends": re.compile(r"\] (Joining the ZK group)"),
    "is a candidate": re.compile(r"New candidate (\(id='\d+'\)) has entered the contest"),
    "knows the leader": re.compile(r"A new leading master \(UPID=(\S+)\) is detected"),
    "names the leader": re.compile(r"The newly elected leader is (\S+)"),
    "is elected": re.compile(r"(Elected as the leading master)"),
    "has the registry": re.compile(r"(Recovered \d+ (?:slaves|agents) from the [Rr]egistry)"),
}
"""Messages in the log of a master after its start (2016 guide, 2.2.7). The last two appear only on the leader."""

REGISTRATION: Milestones = {
    "recovered": re.compile(r"\] (Finished recovery)"),
    "knows the leader": re.compile(r"New master detected at (\S+)"),
    "is registered": re.compile(r"(?:Registered|Re-registered) with master (\S+?)(?:;|$)"),
}
"""Messages in the log of a slave after its start (2016 guide, 3.2)."""
