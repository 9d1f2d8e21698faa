"""Read from an app's labels how marathon-lb and Traefik 1 served it. An unknown label may restrict access.

Sources: marathon-lb's `marathon_lb.py` and `config.py`; Traefik 1.7, `docs/configuration/backends/marathon.md`.
"""

import re
from dataclasses import dataclass, field

from runbook.export.ledger import Cursor
from runbook.export.model import AppPort, Deployable, Sourced

_HOST = re.compile(r"(?=.{1,253}$)(?![0-9.]+$)(?:\*\.)?[a-z0-9]+(?:(?:\.|-+)[a-z0-9]+)*")
_PATH = re.compile(r"/|(?:/(?!\.\.?(?:/|$))[\w.~-]+)+/?", re.ASCII)
_TRUE = ("true", "t", "yes", "y")
_BOOKKEEPING = ("HAPROXY_DEPLOYMENT_", "HAPROXY_APP_ID")
_FLAGS = ("STICKY", "REDIRECT_TO_HTTPS", "USE_HSTS")
_DEFAULTS = {
    "BALANCE": ("roundrobin",),
    "BIND_ADDR": ("*", "0.0.0.0"),
    "BACKEND_WEIGHT": ("0",),
    "protocol": ("http",),
    "backend.loadbalancer.method": ("wrr",),
    "backend.loadbalancer.sticky": ("false",),
    "backend.loadbalancer.stickiness": ("false",),
    "frontend.passHostHeader": ("true",),
    "frontend.entryPoints": ("http", "http,https", "https,http"),
}
_TUNING = re.compile(
    r"STICKY|BALANCE|MODE|USE_HSTS|BACKEND_(?:WEIGHT|STICKY_OPTIONS|\w*HEALTHCHECK\w*)"
    r"|protocol|weight|backend(?:\..*)?|frontend\.(?:priority|passHostHeader)"
)
"""Settings that have no bearing on who may send which request."""

_Labels = dict[str, Sourced[str]]


@dataclass
class Frontend:
    """One port as a load balancer offered it.

    `at`: the label that offered it. `number`: its port on the balancer, if known. `routes`: hosts and paths.
    `doubt`: why it may not have been public. `guards`: settings that may restrict access. `tuning`: other settings.
    `groups`: those of marathon-lb. `redirect`: the label that sent HTTP to HTTPS.
    `certificate`: the guard that put TLS on the service port. It had no effect on the routes.
    """

    port: AppPort
    at: Cursor
    number: int = 0
    routes: list[tuple[str, str]] = field(default_factory=list)
    doubt: str = ""
    guards: list[Cursor] = field(default_factory=list)
    tuning: list[Cursor] = field(default_factory=list)
    groups: tuple[str, ...] = ()
    redirect: Cursor | None = None
    certificate: Cursor | None = None
    has_tls: bool = True
    """Its routes were also served over HTTPS, if the load balancer had a certificate."""
    has_service_port: bool = True

    @property
    def route_guards(self) -> list[Cursor]:
        """The guards that may have applied to the routes."""
        return [at for at in self.guards if at is not self.certificate]

    @property
    def protections(self) -> list[Cursor]:
        """The guards and the redirect."""
        return self.guards if self.redirect is None else [*self.guards, self.redirect]


@dataclass
class Balancing:
    """The `frontends` of an app, its `disabled` ports, and the labels with a route that is `unusable`."""

    frontends: list[Frontend] = field(default_factory=list)
    disabled: list[AppPort] = field(default_factory=list)
    unusable: list[Cursor] = field(default_factory=list)
    not_enabled: list[AppPort] = field(default_factory=list)
    """The ports without the label ENABLED, if another one is enabled: that has an effect only with --strict-mode."""

    def number_of(self, port: AppPort) -> int:
        """Return the service port, which a label may replace; 0 if it is unknown."""
        return next((front.number for front in self.frontends if front.port is port and front.number), port.service)

    def is_restricted(self, port: AppPort) -> bool:
        """Whether the load balancer kept some or all clients from a port."""
        if port in self.disabled or port in self.not_enabled:
            return True
        return any(front.protections for front in self.frontends if front.port is port)


def port_number(text: str) -> int:
    """Return the number of a port, or 0 if the text is not a port number."""
    return int(text) if re.fullmatch("[0-9]{1,5}", text) and int(text) < 65_536 else 0


def read(workload: Deployable) -> Balancing:
    """Return the ports and routes that a workload's labels ask of marathon-lb and Traefik, and the unusable labels."""
    labels = {**workload.labels, **{name: Sourced("(secret)", at) for name, at in workload.secret_labels.items()}}
    result = Balancing()
    ports = [port for port in workload.ports if port.is_declared]
    switches = [labels.get(f"HAPROXY_{index}_ENABLED") for index in range(len(ports))]
    if any(switch and switch.value.lower() in _TRUE for switch in switches):
        result.not_enabled = [port for port, switch in zip(ports, switches, strict=True) if switch is None]
    for index, port in enumerate(ports):
        _add_haproxy_frontend(port, _pop_labels(labels, f"HAPROXY_{index}_"), labels.get("HAPROXY_GROUP"), result)
    _add_traefik_frontend(workload.ports, _pop_labels(labels, "traefik."), result)
    for name, label in labels.items():
        if name.startswith("HAPROXY_") and name != "HAPROXY_GROUP" and not name.startswith(_BOOKKEEPING):
            result.unusable.append(label.at)
    result.unusable += [front.at for front in result.frontends if front.port.is_idle]
    result.frontends = [front for front in result.frontends if not front.port.is_idle]
    return result


def _pop_labels(labels: _Labels, prefix: str) -> _Labels:
    return {name.removeprefix(prefix): labels.pop(name) for name in list(labels) if name.startswith(prefix)}


def _add_haproxy_frontend(port: AppPort, labels: _Labels, app_group: Sourced[str] | None, result: Balancing) -> None:
    """Add to `result` how marathon-lb served a port: as a frontend, as disabled, or not at all. Consumes `labels`."""
    enabled, group = labels.pop("ENABLED", None), labels.pop("GROUP", app_group)
    hosts, path, number = labels.pop("VHOST", None), labels.pop("PATH", None), labels.pop("PORT", None)
    if enabled and enabled.value.lower() not in _TRUE:
        result.disabled.append(port)
        return
    offering_label = group or hosts or number or next(iter(labels.values()), None)
    if offering_label is None:
        return
    front = Frontend(port, offering_label.at, (port_number(number.value) if number else 0) or port.service)
    if number and not port_number(number.value):
        result.unusable.append(number.at)
    if hosts and hosts.value:  # without a host, the path has no effect
        front.routes = _parse_routes(hosts.value, path.value.split() if path else [])
        if not front.routes:
            result.unusable.append(hosts.at)
    front.groups = tuple(group.value.split(",")) if group else ()
    if port in result.not_enabled:
        front.doubt = "with --strict-mode, marathon-lb served only the ports with the label ENABLED"
    elif group is None:
        front.doubt = "without HAPROXY_GROUP, only a load balancer for all groups served the app"
    elif "external" not in front.groups:
        front.doubt = "only the load balancers of this group served the app"
    elif hosts and "*" in hosts.value:
        front.doubt = "marathon-lb took the * of a virtual host literally"
    if "MODE" in labels and (labels["MODE"].value == "http" or not hosts):
        del labels["MODE"]
    _add_frontend(front, labels, result)


def _add_traefik_frontend(ports: list[AppPort], labels: _Labels, result: Balancing) -> None:
    """Add the frontend that Traefik's labels describe to `result`, or list them as unusable. Consumes `labels`."""
    if not labels:
        return
    offering_label = labels.get("frontend.rule") or labels.get("enable") or next(iter(labels.values()))
    enabled, rule = labels.pop("enable", None), labels.pop("frontend.rule", None)
    if enabled and enabled.value.lower() not in ("true", "t", "1"):
        return
    number, index = labels.pop("port", None), labels.pop("portIndex", None)
    if number:
        chosen = [port for port in ports if number.value in (str(port.number), str(port.on_host))]
    else:
        chosen = [port for at, port in enumerate(ports) if str(at) == (index.value if index else "0")]
    # Without a rule, the host is in Traefik's own configuration.
    routes = _parse_traefik_rule(rule.value) if rule else []
    if chosen and routes:
        entry_points = labels.get("frontend.entryPoints")
        has_tls = entry_points is None or entry_points.value != "http"
        _add_frontend(
            Frontend(chosen[0], offering_label.at, routes=routes, has_tls=has_tls, has_service_port=False),
            labels,
            result,
        )
    else:
        result.unusable.append(offering_label.at)


def _parse_traefik_rule(rule: str) -> list[tuple[str, str]]:
    """Return the routes of a rule; none if an Ingress cannot express all its conditions."""
    match = re.fullmatch(r"\s*Host:([^;*]+)(?:;\s*PathPrefix:([^;]+))?", rule)
    return _parse_routes(match[1], (match[2] or "/").split(",")) if match else []


def _parse_routes(hosts: str, paths: list[str]) -> list[tuple[str, str]]:
    """Return each pair of a comma-separated host and a path (default `/`); [] if any host or path is invalid."""
    routes = [(host.strip().lower(), path.strip()) for host in hosts.split(",") for path in paths or ["/"]]
    return routes if all(_HOST.fullmatch(host) and _PATH.fullmatch(path) for host, path in routes) else []


def _add_frontend(front: Frontend, settings: _Labels, result: Balancing) -> None:
    """Sort the non-default `settings` into the frontend's redirect, tuning and guards, and add it to `result`."""
    for name, label in settings.items():
        value = label.value.lower()
        if value in _DEFAULTS.get(name, ()) or (name in _FLAGS and value not in _TRUE):
            continue
        if front.routes and (name == "REDIRECT_TO_HTTPS" or (name, value) == ("frontend.redirect.entryPoint", "https")):
            front.redirect = label.at
        elif _TUNING.fullmatch(name):
            front.tuning.append(label.at)
        else:
            front.guards.append(label.at)
            if name == "SSL_CERT":
                front.certificate = label.at
    result.frontends.append(front)
