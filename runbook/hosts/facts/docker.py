"""Docker's daemon, and what all facts of Docker share. On a host without the program `docker`, each is missing.

Sources: Docker's CLI reference; answers of 20.10.24 (tests/payloads/docker-20.10.24/); api/client/inspect.go of 1.11,
which stops at the first container that does not exist.
"""

import json
import re
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.hosts.facts.fact import AnyFact, Fact, FactAnswer, Fetched, Found, Missing, Unknown
from runbook.hosts.facts.files import text_of
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.options import parse_options
from runbook.hosts.facts.processes import ProcessDetails
from runbook.secrets import mask
from runbook.site.roles import ROLES

NOT_INSTALLED = "no docker"

LEAVE_STOPPED = Sh("""\
case $(systemctl is-active docker.socket docker.service 2>/dev/null) in
  (active?active|active?activating|active?reloading) ;;
  (active*) export DOCKER_HOST=unix:///run/docker-is-stopped;;
esac
""")
"""The sh text after which no client starts a stopped Docker, as one does that connects to a socket of systemd."""

IF_INSTALLED = sh(t"command -v docker >/dev/null || {{ echo {Sh(NOT_INSTALLED)}; exit; }}\n{LEAVE_STOPPED}")


UNIT = "docker"
SETTINGS = "/etc/docker/daemon.json"
DAEMON_NAMES, DAEMON_WORD = ROLES["docker"].process_patterns
"""The argument that tells the daemon from a client: up to 1.11 both are the program `docker`."""


DaemonOption = tuple[str, str]
"""The long name of an option, and its value."""

LONG_OPTIONS = {
    "-b": "--bridge",
    "-D": "--debug",
    "-g": "--data-root",
    "-G": "--group",
    "-H": "--host",
    "-insecure-registry": "--insecure-registry",
    "-l": "--log-level",
    "-s": "--storage-driver",
    "--graph": "--data-root",
}


def docker_daemon(host: HostFacts) -> ProcessDetails | None:
    """Return Docker's daemon, also if its unit did not start it; None if it does not run. Raises FactUnknown.

    If the unit's main process is a wrapper without a daemon below it, that wrapper is returned.
    """
    return ProcessSearch(host, UNIT, DAEMON_NAMES, DAEMON_WORD).process()


def daemon_options(arguments: Sequence[str], prefixes: tuple[str, ...] = ("-",)) -> list[DaemonOption]:
    """Return the options of the daemon's command in one spelling. One without a value has the value `true`.

    `prefixes`: what an option may begin with.
    """
    options = parse_options((word for word in arguments[1:] if word != "daemon"), several=False, prefixes=prefixes)
    return [(LONG_OPTIONS.get(name, name), "true" if value is None else value) for name, value in options]


def daemon_json(host: HostFacts) -> dict[str, Any]:
    """Return the object in daemon.json; empty if the file is missing or has none. Raises FactUnknown."""
    try:
        content = json.loads((text_of(host, SETTINGS) or "").removeprefix("\ufeff"))
    except ValueError:
        return {}
    return content if isinstance(content, dict) else {}


def is_switched_on(host: HostFacts, name: str) -> bool:
    """Return whether the daemon's command or daemon.json turns on a switch like `live-restore`. Raises FactUnknown."""
    daemon = docker_daemon(host)
    if daemon is not None and (f"--{name}", "true") in daemon_options(daemon.arguments):
        return True
    return daemon_json(host).get(name) is True


class DockerFact[T](Fact[T]):
    """A fact that the program `docker` answers."""

    program = "Docker"

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        """Return Missing for all facts if Docker is not installed, and otherwise the answers of `parse_installed`."""
        if fetched.out.strip() == NOT_INSTALLED:
            return dict.fromkeys(asked, Missing())
        return cls.parse_installed(asked, fetched)

    @classmethod
    @abstractmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[T]]:
        """Return the answers that the output proves, on a host where Docker is installed."""


@dataclass(frozen=True)
class DockerReport:
    """What `docker info` prints: the first value of each label, and the warnings. A proxy's URL may have a password.

    `insecure_registries`: None if they are not reported, as before 1.12.
    """

    values: Mapping[str, str] = field(repr=False)
    warnings: tuple[str, ...] = ()
    insecure_registries: tuple[str, ...] | None = None

    @property
    def version(self) -> str:
        """The version of the daemon."""
        return self.values["Server Version"]

    @property
    def has_proxy(self) -> bool:
        """Whether the daemon has a proxy for HTTP or HTTPS. The case of these labels differs between versions."""
        return any(label.lower() in ("http proxy", "https proxy") for label in self.values)


@dataclass(frozen=True)
class DockerInfo(DockerFact[DockerReport]):
    """The report of the running daemon."""

    script = sh(t"{IF_INSTALLED}exec docker info")  # clients before 1.13 lack --format
    seconds = 60

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[DockerReport]]:
        """Return the parsed report of `docker info`; without a server version, only the client's error, if any."""
        values: dict[str, str] = {}
        for label, value in re.findall(r"(?m)^[ \t]*([A-Za-z][\w /.-]*?): *(.*?)[ \t]*$", fetched.out):
            values.setdefault(label, value)
        if not values.get("Server Version"):
            return _parse_client_error(asked, values)
        warnings = re.findall(r"(?m)^WARNING: (.*?)\s*$", f"{fetched.out}\n{fetched.err}")
        return dict.fromkeys(
            asked, Found(DockerReport(values, tuple(warnings), _parse_insecure_registries(fetched.out)))
        )


@dataclass(frozen=True)
class DaemonHelp(DockerFact[str]):
    """The options of the installed daemon, as its `--help` prints them."""

    script = sh(t"{IF_INSTALLED}command -v dockerd >/dev/null && exec dockerd --help\nexec docker daemon --help")

    @classmethod
    def parse_installed(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[str]]:
        text = fetched.out + fetched.err
        return dict.fromkeys(asked, Found(text)) if "--storage-driver" in text else {}


def _parse_insecure_registries(report: str) -> tuple[str, ...] | None:
    match = re.search(r"(?m)^( *)Insecure Registries:\n((?:\1 +\S+$\n?)*)", report)
    return tuple(match[2].split()) if match else None


def _parse_client_error[T](asked: Sequence[T], values: Mapping[str, str]) -> dict[T, Unknown]:
    """Return `Unknown` for each fact if the client printed an error instead of the report, as from 19.03 on."""
    if "ERROR" not in values:
        return {}
    return dict.fromkeys(asked, Unknown(mask(values["ERROR"])))


def inspected_objects[Asked: AnyFact, T](
    asked: Sequence[Asked], fetched: Fetched, details: Callable[[Mapping[str, Any]], T]
) -> dict[Asked, FactAnswer[T]]:
    """Return each fact's answer from `docker inspect`: `Found(details(object))` or Missing; none if unmentioned."""
    # Later clients pass on the daemon's message, which has the name in another spelling: `centos:latest` for `centos`.
    if len(asked) == 1 and re.search(r"(?m)No such image: \S+$", fetched.err):
        return {asked[0]: Missing()}
    missing = re.findall(r"No such [\w ,]+: (\S+)", fetched.err)
    answers: dict[Asked, FactAnswer[T]] = {fact: Missing() for fact in asked if fact.arguments[0] in missing}
    others = [fact for fact in asked if fact not in answers]
    objects = [inspected for inspected in json.loads(fetched.out.strip() or "[]") if "Id" in inspected]
    if len(objects) == len(others):  # they are in the order of the arguments
        return answers | {fact: Found(details(inspected)) for fact, inspected in zip(others, objects, strict=True)}
    by_id = {inspected["Id"]: inspected for inspected in objects}
    return answers | {fact: Found(details(by_id[fact.arguments[0]])) for fact in others if fact.arguments[0] in by_id}
