"""The programs of which exchanges are recorded, and the parts of their answers that differ from run to run."""

from __future__ import annotations

from replay import Program

MARATHON = Program(
    "marathon-1.1.1",
    varying=(
        *("tasks[].ports[]", "task.ports[]", "body[].ports[]"),  # chosen at random from an offer
        *("consecutiveFailures", "timeLeftSeconds"),
        *("master", "zk", "zk_session_timeout", "http_port"),  # flags of the test
    ),
    unordered=("acceptedResourceRoles", "affectedApps", "actions", "apps", "groups", "details", "errors"),
)
MESOS = Program(
    "mesos-0.28.0",
    varying=(
        "build_date",
        "build_time",
        "build_user",
        "git_sha",
        "address.port",
        "start_time",
        "elected_time",
        "registered_time",
        "unregistered_time",
        "timestamp",
        "flags.port",
        "uuid",
    ),
)
REGISTRY = Program("registry-2.3.0", unordered=("tags",))
