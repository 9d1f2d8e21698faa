"""Recognise the cluster's daemons in a step for a unit or a package, however the step spells them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from runbook.remote.engine.step import Step
from runbook.remote.probes import values
from runbook.site import Role, Site

DOCKER_PACKAGES = ("docker-engine", "docker-ce", "docker-ee", "docker", "docker-latest", "docker-io", "moby-engine")
"""The usual names of the package with Docker's daemon."""

_NAMES: Mapping[Role, str] = {
    "zookeeper": r"zookeeper(-server)?|.*QuorumPeerMain",
    "mesos_master": r"mesos-master",
    "mesos_slave": r"mesos-(slave|agent)",
    "marathon": r"marathon|mesosphere\.marathon\.Main|.*/marathon(-assembly[^/]*\.jar)?",
    "docker": r"dockerd?(-current|-latest)?|docker\.socket|containerd",  # Docker's unit stops with the last two
}
"""The names of each daemon's units and programs."""

# A unit that runs `docker run` has a process named docker too. Only a JVM or that name costs another process.
# The brackets keep `shell.question` from taking this text for a client of Docker.
PROGRAMS = r"""
_main=${unit#*MainPID=}; _main=${_main%%[!0-9]*}; _below=
# shellcheck disable=SC3013 # bash and dash have -ef
if [ "/proc/$_main/exe" -ef /bin/bash ] || [ "/proc/$_main/exe" -ef /bin/sh ]; then
  read -r _below 2>/dev/null < "/proc/$_main/task/$_main/children" || :
fi
for _process in $_main $_below; do
  read -r _program 2>/dev/null < "/proc/$_process/comm" || continue
  case $_program in
    (java) tr '\0' '\n' 2>/dev/null < "/proc/$_process/cmdline" |
      sed -rn 's,^([a-z.]*(QuorumPeer|marathon[.])Main|/[^:]*/(bin/marathon|marathon-assembly[^/:]*))$,program=&,p';;
    ([d]ocker|[d]ocker-current|[d]ocker-latest)
      ! grep -qszx daemon "/proc/$_process/cmdline" || echo "program=$_program";;
    (mesos-*|[d]ockerd*) echo "program=$_program";;
  esac
done
"""
"""Prints the programs that a unit runs, directly or below a shell. `$unit` has the output of `systemctl show`."""


@dataclass(frozen=True)
class DaemonStep(Step):
    """A step that may concern one of the cluster's daemons.

    has_guards: the step brings the daemon's preconditions and gates itself, and its caller keeps the order of hosts.
    Otherwise `Hosts` adds them.
    """

    has_guards: bool = field(default=False, kw_only=True, compare=False, repr=False)


def roles_of_service(state: str, *names: str) -> tuple[Role, ...]:
    """Return the roles whose daemon a service is: by `names`, or by the unit and programs in its probe's output."""
    spellings = [name.removesuffix(".service") for name in (*names, *values(state, "Id"), *values(state, "program"))]
    return tuple(role for role, pattern in _NAMES.items() if any(re.fullmatch(pattern, name) for name in spellings))


def roles_of_package(site: Site, spec: str) -> tuple[Role, ...]:
    """Return the roles whose daemon is in a package. As for yum, `spec` may have a version, architecture or glob."""
    mesos = ("mesos", site.mesos.package)
    packages: dict[Role, tuple[str, ...]] = {
        "zookeeper": ("zookeeper", "zookeeper-server", "mesosphere-zookeeper"),
        "mesos_master": mesos,
        "mesos_slave": mesos,
        "marathon": ("marathon", site.marathon.package),
        "docker": (*DOCKER_PACKAGES, site.docker.package),
    }
    bare = package_name(spec)
    return tuple(
        role for role, names in packages.items() if spec in names or any(fnmatchcase(name, bare) for name in names)
    )


def package_name(spec: str) -> str:
    """Return the name in an argument of `yum install`, without a directory, version or architecture."""
    return re.sub(r"^.*/|-\d.*|\.(x86_64|aarch64|noarch|rpm)$", "", spec)
