"""Where a replay may differ from its recording. An entry that names a recording which does not differ fails."""

from typing import NamedTuple


class KnownDifference(NamedTuple):
    recordings: str  # PROGRAM/NAME, with wildcards
    place: str  # a regular expression
    reason: str


def _in(program: str, names: str, place: str, reason: str) -> list[KnownDifference]:
    """Return the same difference for several recordings, whose names are separated by spaces."""
    return [KnownDifference(f"{program}/{name}", place, reason) for name in names.split()]


MESOS, MARATHON, REGISTRY = "mesos-1.11.0", "marathon-1.8.222", "registry-3.0.0"
NEWER = "the double has the fields of the document's release here"
LATER = (
    *_in(MESOS, "version state-* slave-state", "body.git_(sha|tag)", "the recorded build had no git"),
    *_in(
        MESOS,
        "state-* standby-flags",
        "body.flags.(allocator.*|authenticate_http_(frameworks|readonly)|authentication_v0_timeout|filter_gpu_resources"
        "|max_(operator|unreachable)_.*|memory_profiling|min_allocatable_resources|offer_constraints_.*"
        "|publish_per_framework_metrics|registry_(gc|max)_.*|require_agent_domain)",
        NEWER,
    ),
    *_in(
        MESOS,
        "slave-state",
        "body.flags.(authenticat(e_http|ion)_.*|authorizer|cgroups_destroy_timeout|disallow_sharing_.*|http_.*"
        "|docker_(ignore|volume)_.*|executor_reregistration_timeout|fetcher_stall_timeout|gc_non_executor_.*"
        "|max_completed_executors_per_framework|memory_profiling|network_cni_.*|reconfiguration_policy|runtime_dir"
        "|zk_session_timeout|hadoop_home|image_provisioner_backend)",
        NEWER,
    ),
    *_in(
        MESOS,
        "state-* slave-state",
        r"body.(leader_info|(recovered|unreachable)_slaves|resource_providers|(un)?reserved_resources\w*)"
        r"|.*\.(capabilities|gpus|offer_constraints|estimated_drain_start_time_seconds)"
        r"|body.slaves\[0\].port|.*(tasks|executors)\[0\].role",
        NEWER,
    ),
    *_in(
        MESOS, "state-r* state-deactivated state-drain* slave-state", r".*\.statuses", "the double skips TASK_STARTING"
    ),
    *_in(
        MARATHON,
        "[!z]*",  # all but the znodes
        "headers.(server|vary|expires|content-length|transfer-encoding|x-frame-options|x-xss-protection"
        "|marathon-deployment-id)",
        "the double has the headers of 1.1.1",
    ),
    *_in(MARATHON, "app-create", "headers.location", "1.8.222 leaves /v2/apps out"),
    *_in(
        MARATHON,
        "info",
        "body.(buildref|event_subscriber|http_config.assets_path|zookeeper_config.zk_(compression|connection|max).*)"
        "|body.marathon_config.(access_control|decline|default_network|env_vars|launch_token|maintenance|max_instances"
        "|mesos_(bridge|heartbeat)|(min_)?revive|offer|on_elected|scale_apps|store|task_(launch_confirm|lost)).*",
        NEWER,
    ),
    *_in(MARATHON, "queue-*", r"body.queue\[0\].(since|processedOffersSummary)", NEWER),
    *_in(MARATHON, "network-old-address", "body.app.container", "the double maps ports only for Docker"),
    *_in(MARATHON, "pod-* pods", "status|headers.location|body.*", "the double has no pods"),
    *_in(MARATHON, "znodes", "body./state/.*", "the double keeps the flat store of 1.1.1"),
    # Debian's registry 2.8.2 replaces 3.0.0.
    *_in(REGISTRY, "base catalog* tags* *-40?", "headers.content-type", "3.0.0 names no charset"),
    *_in(REGISTRY, "manifest-404", r"body.errors\[0\].detail", "3.0.0 names the tag in a sentence"),
    *_in(REGISTRY, "delete-by-tag", "status|headers.content-type|body", "3.0.0 deletes a tag"),
    *_in(REGISTRY, "tags-after-delete", "body.tags", "3.0.0 has an empty list instead of null"),
)
KNOWN = (
    *LATER,
    KnownDifference("marathon-1.1.1/body-broken-400", "body.details", "the text comes from the JSON parser"),
    KnownDifference("mesos-0.28.0/ended-state", r"body.frameworks\[0\].pid", "the double subscribes by HTTP"),
    # Debian's registry 2.8.2 replaces 2.3.0.
    KnownDifference("registry-2.3.0/oci-put", "status|headers.*|body", "2.3.0 refuses OCI manifests"),
    KnownDifference(
        "registry-2.3.0/list-converted",
        "headers.(docker-content-digest|etag)",
        "2.3.0 announces the digest of the list, but sends one of its images",
    ),
    *(
        KnownDifference(f"registry-2.3.0/{name}", "headers.content-type", "an old Go gives an empty body a type")
        for name in ("manifest-put", "mount", "delete")
    ),
)
