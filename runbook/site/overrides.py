"""`hosts[].overrides`: the parameters that may have another value on one host. `Site.on` applies them."""

import re
from collections.abc import Mapping
from functools import cache, cached_property
from typing import Any, Self

from pydantic import BaseModel, PrivateAttr, TypeAdapter, ValidationError

from runbook.site.declared import DECLARED_IN
from runbook.site.errors import did_you_mean, record_errors
from runbook.site.roles import Role
from runbook.site.schema import HostParameters, SiteParameters
from runbook.site.source import Location, ParameterFile

OVERRIDABLE: Mapping[str, tuple[Role, ...]] = {
    "zookeeper.version": ("zookeeper",),
    "zookeeper.home": ("zookeeper",),
    "zookeeper.conf_dir": ("zookeeper",),
    "zookeeper.data_dir": ("zookeeper",),
    "zookeeper.log_dir": ("zookeeper",),
    "zookeeper.pid_dir": ("zookeeper",),
    "zookeeper.tick_time": ("zookeeper",),
    "zookeeper.init_limit": ("zookeeper",),
    "zookeeper.sync_limit": ("zookeeper",),
    "mesos.version": ("mesos_master", "mesos_slave"),
    "mesos.cluster": ("mesos_master",),
    "mesos.master.port": ("mesos_master",),
    "mesos.master.work_dir": ("mesos_master",),
    "mesos.master.log_dir": ("mesos_master", "mesos_slave"),  # slaves log there too
    "mesos.slave.port": ("mesos_slave",),
    "mesos.slave.work_dir": ("mesos_slave",),
    "mesos.slave.containerizers": ("mesos_slave",),
    "mesos.slave.executor_registration_timeout": ("mesos_slave",),
    "mesos.slave.ports": ("mesos_slave",),
    "marathon.version": ("marathon",),
    "marathon.http_port": ("marathon",),
    "marathon.libprocess_port": ("marathon",),
    "docker.package": ("docker",),
    "docker.version": ("docker",),
}
"""The parameters that a host may override, and the roles that use each. Code reads them from `site.on(host)`."""


class OverridableSite(SiteParameters):
    """The parameters of a site, and the view that each host has of them."""

    _overridden: dict[str, Any] = PrivateAttr(default_factory=dict)  # the site-wide values that `on` has replaced

    def on(self, host: HostParameters | str) -> Self:
        """Return the site with the `overrides` of a host, given as such or by name, applied. The result is cached.

            site.on("node3").mesos.slave.work_dir

        `site.on(a).on(b)` equals `site.on(b)`. A host without overrides gets the site-wide values.
        """
        name = host if isinstance(host, str) else host.name
        if name not in self._overriding and not self._overridden:
            return self
        if name not in self._views:
            self._views[name] = self._build_view(name)
        return self._views[name]

    def values_in_use(self, name: str) -> list[Any]:
        """Return the distinct values of a parameter on the hosts that use it, or else that of the site."""
        if not self._overriding:  # steps ask for each host, so a search of all hosts would take quadratic time
            return [self.value(name)]
        values = (self.on(host).value(name) for host in self.hosts if uses(host, name))
        return list(dict.fromkeys(values)) or [self.value(name)]

    def _build_view(self, host: str) -> Self:
        """Return a copy with this host's overrides in place of another's, and the site-wide values in `_overridden`."""
        own = _convert_overrides(self._overriding[host]) if host in self._overriding else {}
        view = self
        for name, value in (self._overridden | own).items():
            view = _copy_with_value(view, name, value)
        view._overridden = {name: self._overridden.get(name, self.value(name)) for name in own}
        return view

    @cached_property
    def _views(self) -> dict[str, Self]:
        return {}

    @cached_property
    def _overriding(self) -> dict[str, HostParameters]:
        return {host.name: host for host in self.hosts if host.overrides}

    def model_copy(self, *, update: Mapping[str, Any] | None = None, deep: bool = False) -> Self:
        """Return a copy with the fields of `update`, and without what `on` has cached for the former values."""
        copy = super().model_copy(update=update, deep=deep)
        for name in ("_views", "_overriding"):
            vars(copy).pop(name, None)
        return copy

    def listening(self, host: HostParameters) -> dict[str, int]:
        """Return the ports on which the roles of a host listen, keyed by field name (`mesos.master.port`)."""
        return SiteParameters.listening(self.on(host), host)


def uses(host: HostParameters, name: str) -> bool:
    """Return whether a host has a role that uses a parameter of `OVERRIDABLE`; False for any other."""
    return any(role in host.roles for role in OVERRIDABLE.get(name, ()))


def checked(host: HostParameters, location: Location, file: ParameterFile) -> HostParameters:
    """Return the host at a location with only its valid overrides. The others become problems of the file."""
    if not host.overrides:
        return host
    valid = {}
    for name, value in host.overrides.items():
        place = (*location, "overrides", name)
        if file.is_refused(place):
            continue
        if name not in OVERRIDABLE:
            file.refuse(place, "not a parameter that a host can override", _suggest_for_override(name))
        elif not uses(host, name):
            message = f"no effect, because {host.name} does not have the role {' or '.join(OVERRIDABLE[name])}"
            file.refuse(place, message, "add the role, or remove the override")
        elif place in file.omitted:
            file.refuse(place, "the key has no value", "write a value, or remove the key")
        else:
            try:
                _build_adapter(name).validate_python(value)
                valid[name] = value
            except ValidationError as error:
                record_errors(error, file, within=place)
    return host.model_copy(update={"overrides": valid})


def _convert_overrides(host: HostParameters) -> dict[str, Any]:
    """Return the overrides of a checked host, each in the type of its parameter."""
    return {name: _build_adapter(name).validate_python(value) for name, value in host.overrides.items()}


def _copy_with_value[Model: BaseModel](section: Model, name: str, value: Any) -> Model:
    """Return a copy of a section in which the field with a dotted name has another value."""
    first, _, rest = name.partition(".")
    if rest:
        value = _copy_with_value(getattr(section, first), rest, value)
    return section.model_copy(update={first: value})


def marathon_packaging(version: str) -> int:
    """Return a number that is equal for versions of Marathon whose packages take their flags in the same way."""
    numbers = tuple(map(int, re.findall(r"\d+", version)[:3]))
    return sum(numbers >= first for first in ((1, 3, 7), (1, 5)))  # as in `marathon.steps.flag_source`


def _suggest_for_override(name: str) -> str:
    if below := [known for known in OVERRIDABLE if known.startswith(f"{name}.")]:
        return f"write the whole name with dots, such as `{below[-1]}: …`"
    if name.removeprefix("mesos.") in _IN_HOST:
        return f"set `{name.removeprefix('mesos.')}` of the host instead"
    if _find_annotation(name) is not None:
        return f"set {name} for the whole site; if this host must keep another value, give it `read_only: true`"
    return did_you_mean(name, OVERRIDABLE) or f"known: {', '.join(OVERRIDABLE)}"


_IN_HOST = {"slave.cpus", "slave.mem", "slave.attributes", *(of_host for _, of_host in DECLARED_IN.values())}


def _find_annotation(name: str) -> Any:
    """Return the type of a parameter with its constraints; None if there is no such parameter."""
    kind: Any = SiteParameters
    for part in name.split("."):
        field = getattr(kind, "model_fields", {}).get(part)
        if field is None:
            return None
        kind = field.rebuild_annotation()
    return kind


@cache
def _build_adapter(name: str) -> TypeAdapter[Any]:
    return TypeAdapter(_find_annotation(name))
