"""Read the network mode and the ports of an app. The sources are those of `reading`."""

import re
from dataclasses import replace

from runbook.export.causes import (
    ADDRESS,
)
from runbook.export.ledger import Cursor
from runbook.export.model import (
    AppPort,
    EnvVariable,
    Executable,
    Sourced,
)
from runbook.export.reading import common as reading
from runbook.export.reading.common import DefinitionReader
from runbook.export.reading.listening import variables_in
from runbook.export.reading.unmatched import network_policy

_PORT = 65_535
_OWN_PORT = re.compile(
    r"(?:--port|(?:admin|https?|jmx|jmxremote|management|metrics|server|listen|rpc|debug)[._-]?port)[ =]([0-9]{2,5})\b",
    re.IGNORECASE,
)


def network(reader: DefinitionReader) -> Sourced[bool]:
    """Return whether the app was on its host's network, and record its network fields in the ledger."""
    app = reader.root
    mode, on_host = app["container"]["docker"]["network"], reader.on_host_network(app["networks"])
    address = app["ipAddress"]
    reader.join(address["networkName"])
    network_policy(address["groups"])
    network_policy(address["labels"])
    address.mapped("a network address for each instance")
    if mode:
        app["networks"].mapped("the same as container.docker.network")
        return Sourced(mode.choice("HOST", "BRIDGE", "USER", "NONE") == "HOST", mode)
    return replace(on_host, value=False) if address else on_host


def read(reader: DefinitionReader, on_host: Sourced[bool], container: Executable) -> list[AppPort]:
    """Return an app's ports with the numbers on which its program listens. Add a remark where that is a guess."""
    app = reader.root
    ports = _read_declared_ports(reader, on_host.value)
    used_variables = variables_in(app["cmd"], app["args"], app["env"], app["healthChecks"])
    used_variables -= {name for name, _ in app["env"].pairs()}  # the app's own values replace Marathon's
    used_port_indexes = {
        index for index, port in enumerate(ports) if used_variables & {"PORTS", *_list_port_variables(index, port)}
    }
    checked = set()
    for check in reading.with_defaults(app["healthChecks"]):
        if check["port"].integer(0, _PORT):
            checked.add(check["port"].integer(0, _PORT))
        elif check["protocol"].text().upper() != "COMMAND":
            used_port_indexes.add(check["portIndex"].integer())  # Marathon asked the port that it had assigned
    ports = reader.finder.settle(ports, used_port_indexes, checked, on_host, container.facts)
    is_opaque = container.image.value and not app["cmd"].text()
    fixed = {port.number for port in ports if not port.is_assigned}
    ports_in_command = {int(number) for number in _OWN_PORT.findall(app["cmd"].text())}
    if on_host.value and (is_opaque or not ports or (checked | ports_in_command) - fixed):
        reader.finder.report_undeclared(on_host.at)
    return ports


def has_own_address(definition: Cursor) -> bool:
    """Return whether an app or pod has an IP address that other hosts reach: no mode is bridge or none.

    Call it only for one that is not on its host's network.
    """
    modes = [item["mode"].text("container") for item in definition["networks"].each()]
    if "containers" not in definition.value:
        modes = [definition["container"]["docker"]["network"].text(), *modes]
    return {"bridge", "container/bridge", "none"}.isdisjoint(mode.lower() for mode in modes)


def _is_bridged(app: Cursor) -> bool:
    modes = [app["container"]["docker"]["network"], *(item["mode"] for item in app["networks"].each())]
    return any(mode.text().lower() in ("bridge", "container/bridge") for mode in modes)


def _read_declared_ports(reader: DefinitionReader, on_host_network: bool) -> list[AppPort]:
    """Return the ports of the one list that applies in the app's network mode. Record the other lists in the ledger.

    Marathon's answers repeat the service ports in those.
    """
    app = reader.root
    mappings = [app["container"]["portMappings"], app["container"]["docker"]["portMappings"]]
    discovery, definitions, numbers = app["ipAddress"]["discovery"]["ports"], app["portDefinitions"], app["ports"]
    candidates = [definitions, numbers] if on_host_network else [*mappings, discovery]
    chosen = next((at for at in candidates if at), None)
    is_fixed = app["requirePorts"].flag()
    app["requirePorts"].mapped("whether the ports are opened on the host")
    ports = []
    for at in reading.with_defaults(chosen) if chosen else ():
        if chosen is discovery:
            ports.append(replace(reader.port(at, at["number"].integer(0, _PORT), 0, 0), is_published=False))
        elif on_host_network:
            service = (at if chosen is numbers else at["port"]).integer(0, _PORT)
            fixed = service if is_fixed else 0
            plain = AppPort(fixed, ("tcp",), "", fixed, service, (), at, is_assigned=not fixed)
            ports.append(replace(plain if chosen is numbers else reader.port(at, fixed, fixed, service), of_host=True))
        else:
            inner, on_host, service = (at[f"{name}Port"].integer(0, _PORT) for name in ("container", "host", "service"))
            is_published = bool(at["hostPort"]) or _is_bridged(app)
            ports.append(replace(reader.port(at, inner or on_host, on_host, service), is_published=is_published))
    if on_host_network and definitions.value is None and numbers.value is None:  # Marathon's default is one port
        ports.append(AppPort(0, ("tcp",), "", 0, 0, (), definitions, of_host=True, is_assigned=True))
    for at in (*mappings, discovery, definitions, numbers):
        if at and at is not chosen and _repeats_service_ports(at, ports):
            at.whole().mapped("repeats the service ports")
        elif at and at is not chosen:
            at.whole().refused("has no effect in the app's network mode", "remove it, or correct the mode", ADDRESS)
    return ports


def _repeats_service_ports(at: Cursor, ports: list[AppPort]) -> bool:
    """Whether a list has nothing but numbers of service ports, as Marathon derives them."""
    items = at.value if isinstance(at.value, list) else [None]
    names = {"", "default", *(port.name for port in ports)}
    return all(
        isinstance(item, int)
        or (
            isinstance(item, dict)
            and item.keys() <= {"port", "protocol", "name", "labels"}
            and str(item.get("name") or "") in names
            and not item.get("labels")
        )
        for item in items
    )


def variables(all_ports: list[AppPort]) -> dict[str, EnvVariable]:
    """Return $PORT0 and the other port variables. They have the numbers on which the process listens."""
    ports = [port for port in all_ports if port.is_declared]
    values = {"PORTS": ",".join(str(port.number) for port in ports)} if ports else {}
    for index, port in enumerate(ports):
        values |= dict.fromkeys(_list_port_variables(index, port), str(port.number))
    return {name: EnvVariable(value) for name, value in values.items()}


def _list_port_variables(index: int, port: AppPort) -> list[str]:
    declared = port.number if "portMappings" in port.at.location else port.service
    names = ["PORT", "PORT0"] if index == 0 else [f"PORT{index}"]
    return [*names, *(f"PORT_{name}" for name in (declared, reading.variable_name(port.name)) if name)]
