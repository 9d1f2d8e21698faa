"""Why a task has failed, according to its last status, the stderr in its sandbox, and its slave's log."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from runbook.cluster.causes import Area, Kind, KnownCause, logged
from runbook.secrets import mask
from runbook.services.registry import docker_errors
from runbook.views.findings import Finding

BOARD = "runbook board SITE"
SCHEDULING = (Area.MASTERS, Area.SLAVES, Area.MARATHON)
"""The areas that start tasks. A task that runs does not need them."""


def define_app_cause(name: str, cause: str, hint: str, source: str, kind: Kind = Kind.EFFECT) -> KnownCause:
    return KnownCause(f"app.{name}", cause, hint=hint, source=source, command=BOARD, kind=kind)


def _define_own_end(name: str, cause: str, hint: str, source: str) -> KnownCause:
    """Return a cause for tasks that exit by themselves."""
    return replace(define_app_cause(name, cause, hint, source), despite=SCHEDULING)


def _define_logged_cause(
    name: str, cause: str, pattern: str, hint: str, source: str, follows: Area | None = None
) -> KnownCause:
    """Return a cause that is recognized by `pattern` in a task's status, stderr or log."""
    return replace(define_app_cause(name, cause, hint, source), pattern=pattern, follows=follows)


OUT_OF_MEMORY = _define_logged_cause(
    "out-of-memory",
    "a task exceeded its memory limit",
    r"Memory limit exceeded|OOMKilled",
    "raise mem of {app}, which is {mem} MB",
    "d2iq-archive/marathon#1306",
)
PORT_TAKEN = _define_logged_cause(
    "port-taken",
    "another process has the port of a task",
    r"port is already allocated|address already in use",
    "stop that process on {host} if it is unused, or remove its port from mesos.slave.ports",
    "d2iq-archive/marathon#769; Docker, libnetwork's portallocator",
)
REGISTRY_REFUSES = _define_logged_cause(
    "pull-denied",
    "the registry refuses to hand out the image",
    "",
    "give {app} an archive with a valid .docker/config.json among its uris",
    "d2iq-archive/marathon#1482",
    follows=Area.REGISTRY,
)
IMAGE_MISSING = _define_logged_cause(
    "image-missing",
    "the image is not in the registry",
    "",
    "push the image {image}, or correct its name in {app}; old versions of Docker also report missing credentials so",
    "mesosphere-backup/multiverse#93",
    follows=Area.REGISTRY,
)
PULL_FAILS = _define_logged_cause(
    "pull-fails",
    "the image cannot be pulled",
    r"Failed to (?:run )?'[^']*docker[^']* pull ",
    "run `docker pull {image}` on {host}, and repair what it reports, or correct the image of {app}",
    "d2iq-archive/marathon#1083",
    follows=Area.REGISTRY,
)
PULLS = (REGISTRY_REFUSES, IMAGE_MISSING, PULL_FAILS)
"""A line reveals only the last. The tables in `docker_errors` tell them apart, and have the hints."""
_OF_CHAPTER_7 = ("pull.credentials", "pull.no-image")
"""The errors whose hints do not fit a task: it uses neither the login nor the local images of that chapter."""
REVEALED = (
    OUT_OF_MEMORY,
    PORT_TAKEN,
    *PULLS,
    _define_logged_cause(
        "no-containerizer",
        "a Docker task reached a slave without the containerizer docker",
        r"[Nn]one of the enabled containerizers",
        "set mesos.slave.containerizers to docker,mesos, and apply chapter 5",
        "daskos/mentor#41; Mesos, src/slave/slave.cpp",
    ),
    _define_logged_cause(
        "docker-too-new",
        "the slave cannot read the images of Docker 26 and later",
        r"Unable to find 'ContainerConfig",
        "set docker.version to 25 or earlier, and apply chapter 5",
        "Mesos 0.28.0, src/docker/docker.cpp; Docker 26.0.0, docs/api/version-history.md",
    ),
    _define_logged_cause(
        "starts-too-slowly",
        "the task did not start in time, usually because of a slow pull",
        r"(?:because it|Executor) did not register within|Failed to launch container: discarded",
        "run `docker pull {image}` on {host} in advance, or raise mesos.slave.executor_registration_timeout and apply "
        "chapter 3",
        "Mesos 0.28.0, src/slave/slave.cpp",
    ),
    _define_logged_cause(
        "fetch-fails",
        "a URI of the app cannot be fetched",
        r"Failed to fetch (?:all URIs|')",
        "make the file available to {host}, or correct the uris of {app}",
        "d2iq-archive/marathon#2369",
    ),
    _define_logged_cause(
        "user-missing",
        "the user of the task does not exist on its host",
        r"Failed to get user information for|unable to find user|No such user",
        "create that user on {host}, or correct the user of {app}",
        "stout, os/posix/chown.hpp; runc, libcontainer/user/user.go",
    ),
    _define_logged_cause(
        "health-check-kills",
        "Marathon ends tasks that fail their health check",
        r"killed since health check failed",
        "correct the health check of {app}; if the app starts slowly, raise gracePeriodSeconds",
        "Marathon 1.1.1, TaskFailure.scala",
    ),
)
"""The causes that a line reveals. Of several, the first counts."""


KILLED = define_app_cause(
    "killed",
    "tasks are killed",
    "a restart of Docker and `docker kill` cause this too. Only if dmesg on {host} shows oom-killer, raise mem of "
    "{app}, which is {mem} MB",
    "bash(1): the exit status 137 is 128 + SIGKILL",
)
NO_COMMAND = _define_own_end(
    "command-not-found",
    "the command of the app is missing or not executable",
    "correct the command of {app}, or provide that program in its image, in its sandbox or on {host}",
    "bash(1), docker-run(1): exit statuses 126 and 127",
)
NO_EXECUTOR = define_app_cause(
    "executor-ends",
    "tasks end without a reason in their status",
    "read the slave's log on {host}, where Mesos 0.28 gives the cause: for instance a reboot, or a Docker task on a "
    "slave without the containerizer docker",
    "Mesos 0.28.0, src/slave/slave.cpp",
)
LOST = define_app_cause(
    "task-lost",
    "a task is lost with its slave",
    "start {host} and its slave, or wait until Marathon replaces the task",
    "Mesos 0.28.0, docs/high-availability-framework-guide.md",
)
FAILS = _define_own_end(
    "tasks-fail",
    "tasks fail",
    "correct the command, settings or image of {app}",
    "d2iq-archive/marathon#2790",
)
FAILURES = (*REVEALED, KILLED, NO_COMMAND, NO_EXECUTOR, LOST, FAILS)

_OF_MESOS = re.compile(
    r"[IW]\d{4} \d\d:\d\d:\d\d|WARNING: (?:Your kernel|Logging before)|See 'docker run --help'"
    r"|Failed to synchronize with slave"
)
"""The lines in a task's stderr that say nothing about its end."""


def explain_failure(
    failure: Mapping[str, Any], stderr: Sequence[str] = (), logs: Sequence[str] = (), note: str = "", **values: object
) -> Finding:
    """Return the finding for the `lastTaskFailure` of an app. Its subject is the hostname of the slave.

    logs: what the slave and Docker report about that task. note: an addition to the evidence.
    values: `app`, `image` and `mem` for the hint, and `host` if it has a better name.
    """
    message = " ".join(mask(failure.get("message") or "(no message)").split())
    lines_by_cause = dict(logged([*logs, *stderr, message], REVEALED))
    cause = _choose_cause(failure["state"], message, lines_by_cause)
    if cause is PULL_FAILS:
        output = message if _is_pull(message) else lines_by_cause[cause]
        if pulled := re.search(r" pull (\S+)'", output):  # the app may name another image by now
            values = {**values, "image": pulled[1]}
        output = output.rpartition("stderr = ")[2]  # without the command, which is long
        evidence = f"{failure['state']}: pull of {values['image']}: {output} ({failure['taskId']}){note}"
        return _find_pull_cause(output).finding(failure["host"], evidence, involves=(), severity=None, **values)
    printed = list_printed(stderr)
    if cause in lines_by_cause and cause.pattern and not cause.search(message):
        evidence = f"{failure['state']}: {lines_by_cause[cause]}"
    else:
        evidence = f"{failure['state']}: {message}"
        if printed:
            evidence += f"; stderr: {mask(printed[-1])[:300]}"
    return cause.finding(
        failure["host"], f"{evidence} ({failure['taskId']}){note}", involves=(), severity=None, **values
    )


def list_printed(stderr: Sequence[str]) -> list[str]:
    """Return the lines of a task's stderr that the app itself has written."""
    return [line.strip() for line in stderr if line.strip() and not _OF_MESOS.match(line)]


def name_cause(state: str, message: str) -> str:
    """Return what a task's last status shows, such as `out-of-memory`; empty if only that it has ended."""
    cause = _choose_cause(state, message, dict(logged([message], REVEALED)))
    if cause is PULL_FAILS:
        cause = _find_pull_cause(message.rpartition("stderr = ")[2])
    return "" if cause is FAILS else cause.id.removeprefix("app.")


def _choose_cause(state: str, message: str, revealed: Collection[KnownCause]) -> KnownCause:
    return next((cause for cause in REVEALED if cause in revealed), None) or _classify_by_status(state, message)


def _is_pull(message: str) -> bool:
    return any(logged([message], [PULL_FAILS]))


def _find_pull_cause(output: str) -> KnownCause:
    """Return the cause that a failed pull's `output` shows, with the hint for Docker's error if that fits a task."""
    name = docker_errors.find_task_id(output)
    cause = next((pull for pull in PULLS if pull.id == name), PULL_FAILS)
    known = docker_errors.find_known(output)
    if known is None or known.id in _OF_CHAPTER_7:
        return cause
    return replace(cause, hint=f"{known.cause}: {known.hint}")


def _classify_by_status(state: str, message: str) -> KnownCause:
    if state in ("TASK_LOST", "TASK_UNREACHABLE", "TASK_GONE"):
        return LOST
    if re.search(r"status 137\b|signal Killed", message):
        return KILLED
    if re.search(r"status 12[67]\b", message):
        return NO_COMMAND
    if message in ("Abnormal executor termination", "Executor terminated"):
        return NO_EXECUTOR
    return FAILS
