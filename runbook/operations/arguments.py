"""Validate the parameters of an operation's notebook."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Self

from pydantic import ValidationError

from runbook.chapter import NOTEBOOK
from runbook.errors import ParameterError, Problem
from runbook.paths import upwards
from runbook.site import HostParameters, Site
from runbook.site.errors import record_errors
from runbook.site.own import Model
from runbook.site.source import ParameterFile


class Validation:
    """Collects the problems of several values. Raises them as one ParameterError at the end of a `with` block."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        if self.problems and error is None:
            raise ParameterError(self.problems)

    @staticmethod
    def model(kind: type[Model], given: Mapping[str, object]) -> Model:
        """Return the parameters of a notebook as an instance of a model. Raises ParameterError."""
        file = ParameterFile(NOTEBOOK, dict(given))
        try:
            return kind.model_validate(file.data, context=file)
        except ValidationError as error:
            record_errors(error, file, kind)
            raise ParameterError(file.problems) from None

    def refuse(self, name: str, message: str, hint: str) -> None:
        """Add a problem with the parameter `name`."""
        self.problems.append(Problem(NOTEBOOK, 0, name, message, hint))

    def number(self, name: str, value: object) -> float:
        """Return a value that must be a number above 0."""
        if isinstance(value, int | float) and not isinstance(value, bool) and 0 < value < math.inf:
            return value
        self.refuse(name, f"{value!r} is not a number above 0", "write a number")
        return 0

    def hosts(
        self, name: str, value: object, known: Sequence[HostParameters], noun: str = "host", *, required: bool = False
    ) -> list[HostParameters]:
        """Return the hosts named in a list or comma-separated string. Messages call a `known` host `noun`."""
        words = value if isinstance(value, list | tuple) else str(value or "").split(",")
        names = list(dict.fromkeys(filter(None, (str(word).strip() for word in words))))
        by_name = {host.name: host for host in known}
        choice = f"its {noun}s are {', '.join(by_name) or 'none'}"
        if missing := [word for word in names if word not in by_name]:
            self.refuse(name, f"the site has no {noun} {', '.join(missing)}", choice)
        elif required and not names:
            self.refuse(name, f"no {noun} is named", f"name at least one of {', '.join(by_name)}: -p {name}=NAME")
        return [by_name[word] for word in names if word in by_name]


def previous_site(site: Site, file: object) -> Site:
    """Return the site that the parameter `previous` names: the same cluster before a change of its hosts.

    Raises ParameterError if the file is refused, describes another cluster, or renames or readdresses a host.
    """
    with Validation() as validation:
        if not file or not isinstance(file, str):
            hint = "name a copy of the parameter file from before the change: -p previous=FILE"
            validation.refuse("previous", "no file is named", hint)
    previous = Site.load(upwards(str(file)))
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
