"""What a fleet run is to do, on which sites, and how it reaches its workers. Its record keeps all three."""

from collections.abc import Collection
from difflib import get_close_matches
from typing import Any

import msgspec

from runbook._util.wording import first
from runbook.errors import COMMAND_LINE, ParameterError

QUESTIONS = ("check", "status")
"""The commands that leave no record of a site."""


class FleetOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A command for many sites.

    options: those of each site's rollout, as `RolloutRequest.of_options` takes them. `{site}` in one of its
        `parameters` stands for the name of the site.
    waves, max_errors: as on the command line; empty for the default.
    ask: whether each wave but the first needs an approval.
    plan: the name of the fleet run that is the reviewed plan.
    """

    command: str
    options: dict[str, Any] = {}
    waves: str = ""
    max_errors: str = ""
    ask: bool = False
    plan: str = ""

    @property
    def mode(self) -> str | None:
        """The mode of each site's rollout; None for the `QUESTIONS`."""
        return self.options.get("mode")

    @property
    def operation(self) -> str | None:
        return self.options.get("operation")

    @property
    def changes(self) -> bool:
        """Whether the command may change the clusters."""
        return self.mode == "apply" and self.command != "backup"

    @property
    def title(self) -> str:
        """The command in a few words: `apply`, `drain_slaves (plan)`."""
        return f"{self.operation} ({self.mode})" if self.command == "operate" else self.command

    def options_of(self, site: str) -> dict[str, Any]:
        parameters = self.parameters_of(site)
        return {**self.options, "parameters": parameters} if parameters else dict(self.options)

    def parameters_of(self, site: str) -> dict[str, Any]:
        def insert_site_name(value: Any) -> Any:
            if isinstance(value, list):
                return [insert_site_name(item) for item in value]
            return value.replace("{site}", site) if isinstance(value, str) else value

        return {name: insert_site_name(value) for name, value in self.options.get("parameters", {}).items()}


class SitePlan(msgspec.Struct, frozen=True):
    """The reviewed plan of one site: its record, the SHA-256 of its `record.json`, and the station that has it."""

    record: str
    sha256: str
    station: str


class FleetSite(msgspec.Struct, frozen=True, kw_only=True):
    """A site of a fleet run.

    file: its parameter file, as it was given. A worker looks for it from its own working directory.
    worker: the resource of the workers that reach it; empty for workers that declare none.
    parameters, notebooks: digests of the files that determine what the command does (`sites.digests`).
    """

    name: str
    file: str
    worker: str = ""
    parameters: str = ""
    notebooks: str = ""
    plan: SitePlan | None = None


class FleetAccess(msgspec.Struct, frozen=True, kw_only=True):
    """Where the work is done. Without `scheduler`, on this machine. A resumed run may change all of it.

    tls_ca, tls_cert, tls_key: paths of PEM files.
    store: the URL of the store to which workers send the records.
    parallel: how many sites run at the same time; 0 for as many as the workers take.
    worker_timeout: the seconds for which a site waits for a worker that reaches it.
    """

    scheduler: str = ""
    tls_ca: str = ""
    tls_cert: str = ""
    tls_key: str = ""
    store: str = ""
    parallel: int = 0
    worker_timeout: int = 60


def require_site(option: str, name: str, names: Collection[str]) -> None:
    """Raise ParameterError unless the value of an option is one of the names of a run's sites."""
    if name not in names:
        similar = get_close_matches(name, names) or list(names)
        raise refusal(option, f"the run has no site {name!r}", f"give the `name` of one site: {first(similar, 5)}")


def refusal(option: str, message: str, hint: str) -> ParameterError:
    return ParameterError.of(COMMAND_LINE, option, message, hint)
