"""Checks of an operation's arguments that its model cannot make, because they relate several values or files."""

from collections.abc import Sequence
from types import TracebackType
from typing import Annotated, Self

from pydantic import BeforeValidator
from pydantic_core import PydanticCustomError

from runbook._util.paths import from_notebook
from runbook.errors import ParameterError, Problem
from runbook.site import HostParameters, Site
from runbook.site.arguments import NOTEBOOK, InputFile, named_hosts
from runbook.site.values import refusal


def _require_file_name(value: object) -> str:
    """Return the value of `previous` if it is a non-empty string; otherwise raise a `refusal`."""
    if not value or not isinstance(value, str):
        raise refusal("no file is named", "name a copy of the parameter file from before the change: -p previous=FILE")
    return value


PreviousFile = Annotated[InputFile, BeforeValidator(_require_file_name)]
"""The name of the parameter file from before a change; `previous_site` reads it."""


class Validation:
    """Collects the problems of several values. Raises them as one ParameterError at the end of a `with` block."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        if self.problems and error is None:
            raise ParameterError(self.problems)

    def refuse(self, name: str, message: str, hint: str) -> None:
        self.problems.append(Problem(NOTEBOOK, 0, name, message, hint))

    def hosts(
        self, name: str, value: object, known: Sequence[HostParameters], noun: str = "host", *, required: bool = False
    ) -> list[HostParameters]:
        """Return the `known` hosts named in a list or comma-separated string. If invalid, add a problem and return [].

        `noun` is the word for a `known` host in messages.
        """
        try:
            return list(named_hosts(name, value, known, noun, required=required))
        except PydanticCustomError as error:
            self.add(name, error)
            return []

    def add(self, name: str, error: PydanticCustomError) -> None:
        """Add the `refusal` of a validator as a problem with the parameter `name`."""
        self.refuse(name, **(error.context or {}))


def previous_site(site: Site, file: object) -> Site:
    """Return the site that the parameter `previous` names: the same cluster before a change of its hosts.

    Raises ParameterError if the file is refused, describes another cluster, or renames or readdresses a host.
    """
    with Validation() as validation:
        try:
            _require_file_name(file)
        except PydanticCustomError as error:
            validation.add("previous", error)
    previous = Site.load(from_notebook(str(file)))
    previous.check_secrets(())
    with Validation() as validation:
        if previous.name != site.name:
            message = f"{file} describes the site {previous.name}, not {site.name}"
            validation.refuse("previous", message, "name the earlier file of the same cluster")
        for old in previous.hosts:
            for new in site.hosts:
                if (old.name == new.name) != (old.address == new.address):
                    message = f"{old.name} ({old.address}) has become {new.name} ({new.address})"
                    validation.refuse("previous", message, "give a new host both a new name and a new address")
    return previous


def with_former_hosts(site: Site, previous: Site) -> Site:
    """Return `site` with the hosts that only `previous` has, without their roles."""
    former = (host.model_copy(update={"roles": ()}) for host in previous.hosts if host.address not in site.names)
    return site.model_copy(update={"hosts": (*site.hosts, *former)})
