"""Describe how apps behave differently after an exact export. `tests/lab/test_export_behaviour.py` looks for more.

Sources: Mesos 0.28's `src/slave/flags.cpp`, and `HealthCheckActor.scala` of Marathon 1.1.1.
"""

import re

from runbook.export import mentions
from runbook.export.causes import DETAIL
from runbook.export.ledger import Cause, Harm
from runbook.export.model import SANDBOX, Deployable, Executable

RESTART = Cause("restart", "After a crash the app finds the files of its last run", Harm.BEHAVIOUR)
UNHEALTHY = Cause("unhealthy", "A failing check has another effect", Harm.BEHAVIOUR)

_COMMON = {
    "addresses": "$HOST and $PORT0 lead to the container, not to its node. The host name is that of the container.",
    "variables": "The variables of the slave and its executor are missing. The target adds a few of its own, and those "
    "of later releases of Marathon.",
    "names": "The names of the exported apps resolve. Names from /etc/hosts of a slave, and SRV records, do not.",
    "sandbox": f"The sandbox is {SANDBOX}, and has no files stdout and stderr. Any user of the container may be able "
    "to write to this directory.",
}
GENERAL = {
    "kubernetes": {
        **_COMMON,
        "old names": "The names of Mesos-DNS and of virtual addresses resolve only with `old_names`. The export does "
        "not see those inside images and fetched files.",
        "paths": "The path of a route matches whole segments: /shop no longer matches /shopping or /shop.html.",
        "restart": "After a crash the container restarts in its pod, with the same sandbox and $MESOS_TASK_ID.",
        "checks": "HTTP and TCP checks ask the address of the pod, never 127.0.0.1. It restarts after "
        "maxConsecutiveFailures failures; Marathon's own checks allowed one more.",
        "update": "As under Marathon, an update with a minimumHealthCapacity of 1 waits until there is room for a "
        "further instance.",
        "stop": "Without taskKillGracePeriodSeconds, an app has 30 s to stop. Mesos gave it 3 s, or none with Docker.",
    },
    "compose": {
        **_COMMON,
        "restart": "After a crash the same container restarts, with all its files. $MESOS_TASK_ID is the app's name.",
        "checks": "Compose replaces no unhealthy container: watch the health from outside. Checks run inside the "
        "container, and one over HTTP needs sh, and curl or wget.",
        "update": "A sandbox outlives updates. Each `docker compose up` fetches URIs again, over the files in it.",
        "stop": "Without taskKillGracePeriodSeconds, an app has 10 s to stop. Mesos gave it 3 s, or none with Docker.",
    },
}
"""For each target, the differences that apply to all apps. The report prints them."""

_LEAVES_FILES = re.compile(
    r"\b(?:mkdir(?! -p)|mkfifo|mv|ln(?! -s?f)|rm|touch|unzip|gunzip|wget|clone|sed|pid|pidfile|lock)\b|>>"
)


def memory_limit(container: Executable) -> float:
    """Return the memory limit in MiB. With no image and no explicit limit, add a remark and return 0, as on Mesos."""
    if container.image.value or "mem" in container.limits:
        return container.mem.value
    reason = "no limit is set: by default Mesos set none for an app without an image"
    container.mem.at.approximated(reason, "add one if the slaves had the isolation cgroups/mem", DETAIL)
    return 0


def report_restart(workload: Deployable, *, keeps_container: bool) -> None:
    """Add a remark if an app seems to write files that now survive a crash, in its sandbox or its container."""
    texts = [text for text in workload.texts if not text.is_check]
    for container in workload.containers:
        works_in_sandbox = container.working_directory.startswith(SANDBOX)
        places = [text.at for text in texts if _may_write_sandbox(text.value, container)]
        places += [
            mount.at for mount in container.mounts if mount.kind in ("sandbox", "scratch") and not mount.read_only
        ]
        if works_in_sandbox or keeps_container:
            places += [text.at for text in texts if _LEAVES_FILES.search(text.value)]
        if works_in_sandbox:
            places += [download.at for download in container.downloads]
        if places:
            reason = "Marathon began each restart with a new sandbox; now files stay, and nothing is fetched again"
            hint = "check that the app can start with what its last run left, such as a PID file"
            places[0].approximated(reason, hint, RESTART)


def _may_write_sandbox(text: str, container: Executable) -> bool:
    """Whether a text names the sandbox, other than to pass on a fetched file."""
    if not _LEAVES_FILES.search(text):
        for download in container.downloads:
            text = re.sub(rf"(?:\$\{{?MESOS_SANDBOX\}}?|{SANDBOX})/{re.escape(download.file)}(?![\w./-])", "", text)
    return mentions.uses(text, "MESOS_SANDBOX") or SANDBOX in text
