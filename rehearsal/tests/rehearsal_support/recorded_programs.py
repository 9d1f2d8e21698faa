"""The programs of which exchanges are recorded, and the parts of their answers that differ from run to run."""

from rehearsal_support.replay import Program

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

ENDED_IN_MARATHON = Program(MARATHON.name, (*MARATHON.varying, "healthChecks[].port"), MARATHON.unordered)
ENDED_IN_MESOS = Program(
    MESOS.name,
    (*MESOS.varying, "cpus_user_time_secs", "cpus_system_time_secs", "mem_rss_bytes"),
    # The tasks end at the same time, and each writes to the same files as its executor.
    unordered=("completed_tasks", "completed_executors", "files", "lines"),
)

LATER_MARATHON = Program(
    "marathon-1.8.222",
    (*MARATHON.varying, "processed", "declined", "processedOffersCount", "unusedOffersCount"),
    MARATHON.unordered,
)
LATER_MESOS = Program(
    "mesos-1.11.0", (*MESOS.varying, "leader_info.port", "slaves[].port", "estimated_drain_start_time_seconds")
)
LATER_REGISTRY = Program("registry-3.0.0", unordered=("tags",))
