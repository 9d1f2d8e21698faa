"""Draw the topology of a site: its services, the connections between them with their ports, and the hosts.

`topology(site)` returns a self-contained SVG, readable on light and dark pages. Its upper part shows services, not
hosts, so that it looks the same with 3 hosts and with 300; the lower part has a card for every host. With the states of
all roles, it also shows which of them work; more than MANY hosts are then drawn as small squares.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from markupsafe import Markup
lazy import pandas as pd

from runbook._util.html_text import html
from runbook._util.wording import first, plural
from runbook.site import ROLES, HostParameters, Role, Site
from runbook.views.cells import to_typed
from runbook.views.marks import Tone, mark_of
from runbook.views.svg import to_html

WIDTH = 1000
MARGIN = 20
USERS_BOTTOM = 58
"""Lower edge of the box for users."""
BOX_HEIGHT = 74
MANY = 60
"""Maximum number of hosts that are drawn as cards when states are shown."""
_SQUARE, _PITCH = 15, 20

States = Mapping[tuple[str, Role], str]
"""The state of each role on each host, by host name and role, as a word that has a mark (`marks.mark_of`)."""

# JupyterLab marks dark pages with an attribute; elsewhere the system's preference applies.
STYLE = Markup("""
.runbook-topology{--ink:#1f2328;--quiet:#59636e;--paper:#fff;--card:#f6f8fa;--line:#d1d9e0;background:var(--paper);
 font-family:system-ui,-apple-system,'Segoe UI',Roboto,'Helvetica Neue',Arial,sans-serif}
@media (prefers-color-scheme:dark){.runbook-topology{--ink:#e6edf3;--quiet:#9198a1;--paper:#0d1117;--card:#161b22;
 --line:#3d444d}}
[data-jp-theme-light=true] .runbook-topology{--ink:#1f2328;--quiet:#59636e;--paper:#fff;--card:#f6f8fa;--line:#d1d9e0}
[data-jp-theme-light=false] .runbook-topology{--ink:#e6edf3;--quiet:#9198a1;--paper:#0d1117;--card:#161b22;
 --line:#3d444d}
.runbook-topology text{fill:var(--ink);font-size:12px}
.runbook-topology .name{font-size:14px;font-weight:600}
.runbook-topology .quiet{fill:var(--quiet)}
.runbook-topology .port{font-size:11px;font-variant-numeric:tabular-nums;paint-order:stroke;stroke:var(--paper);
 stroke-width:5px;stroke-linejoin:round}
.runbook-topology .edge{fill:none;stroke:var(--quiet);stroke-width:1.3}
.runbook-topology .tip{fill:var(--quiet)}
.runbook-topology .card{fill:var(--card);stroke:var(--line)}
.runbook-topology .bad{stroke:#d1242f;stroke-width:2}
.runbook-topology .alarm{fill:var(--alarm,#d1242f);font-weight:600}
.runbook-topology .alert{fill:#d1242f;fill-opacity:.25;stroke:#d1242f}
""")


@dataclass(frozen=True, repr=False)
class Topology:
    """The topology as the result of a notebook cell."""

    site: Site

    @property
    def svg(self) -> Markup:
        """The topology as SVG."""
        return topology(self.site)

    @property
    def frame(self) -> pd.DataFrame:
        """A row per host, with its address and its roles."""
        rows = [(host.name, host.address, ", ".join(host.roles)) for host in self.site.hosts]
        return to_typed(pd.DataFrame(rows, columns=["host", "address", "roles"]))

    def _repr_html_(self) -> Markup:
        return to_html(self.svg)

    def __repr__(self) -> str:
        lines = [f"{host.name} ({host.address}): {', '.join(host.roles)}" for host in self.site.hosts]
        return "\n".join([f"{self.site.name}: {len(self.site.hosts)} hosts", *lines])


def topology(site: Site, states: States | None = None) -> Markup:
    """Return the topology of a site as SVG text, with the states of its roles if they are given."""
    present: set[Role] = {role for role in ROLES if site.having(role)}
    draw = _draw_squares if states and len(site.hosts) > MANY else _draw_cards
    cards, height = draw(site, 490 if "registry_web" in present else 410, states or {})
    description = "; ".join(f"{host.name}: {', '.join(host.roles)}" for host in site.hosts)
    parts = [
        html(
            t'<svg xmlns="http://www.w3.org/2000/svg" class="runbook-topology" role="img" width="100%" '
            t'style="max-width:{WIDTH}px" viewBox="0 0 {WIDTH} {height}" preserveAspectRatio="xMidYMin meet">'
        ),
        html(t"<title>Topology of {site.name}</title><desc>{description}</desc><style>{STYLE}</style>"),
        Markup(
            '<defs><marker id="runbook-tip" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" '
            'orient="auto-start-reverse"><path class="tip" d="M0 0 8 4 0 8z"/></marker></defs>'
        ),
        _draw_users(),
        *_draw_connections(site, present),
        *(_draw_service(site, role, states or {}) for role in ROLES if role in present),
        *cards,
        Markup("</svg>"),
    ]
    return Markup("\n").join(parts)


# services


def _draw_service(site: Site, role: Role, states: States) -> Markup:
    """Return the SVG box of a role with its hosts. With `states`, name only the hosts in the worst state."""
    facts = ROLES[role]
    left, top, width = facts.box
    hosts = site.having(role)
    tones = {host.name: mark_of(states[host.name, role]).tone for host in hosts} if states else {}
    worst = _select_worst(tones.values())
    named = [host.name for host in hosts if tones.get(host.name) is worst]
    where = ", ".join(named)
    if worst is Tone.BAD:
        where = first(named, 1)
    elif len(where) * 6.6 >= width - 24:
        where = plural(len(named), "host")
    if worst is not None:
        where = f"{worst.symbol} {where}"
    kind = "alarm" if worst is Tone.BAD else "quiet"
    return html(
        t'<g><rect x="{left}" y="{top}" width="{width}" height="{BOX_HEIGHT}" rx="8" fill="{facts.colour}" '
        t'fill-opacity=".13" stroke="{facts.colour}" stroke-width="1.5"/>'
        t'<text class="name" x="{left + 12}" y="{top + 24}">{facts.title}</text>'
        t'<text x="{left + 12}" y="{top + 43}">{facts.caption.format(site=site)}</text>'
        t'<text class="{kind}" x="{left + 12}" y="{top + 61}">{where}</text></g>'
    )


def _draw_users() -> Markup:
    return html(
        t'<g><rect class="card" x="{MARGIN}" y="16" width="{WIDTH - 2 * MARGIN}" height="42" rx="8"/>'
        t'<text class="name" x="{MARGIN + 12}" y="42">Users and this runbook</text>'
        t'<text class="quiet" x="{MARGIN + 214}" y="42">browsers and HTTP at the ports below; SSH to every host</text>'
        t"</g>"
    )


# connections


def _draw_connections(site: Site, present: set[Role]) -> Iterator[Markup]:
    """Yield an arrow for each connection, from the client to the server, with the port of the server."""
    mesos, client_port = site.mesos, str(site.zookeeper.client_port)
    from_users: dict[Role, str] = {
        "marathon": str(site.marathon.http_port),
        "mesos_master": str(mesos.master.port),
        "mesos_slave": f"{mesos.slave.port} sandboxes",
    }
    for role, label in from_users.items():
        if role in present:
            yield from _draw_arrow_down(_get_middle(role), USERS_BOTTOM, _get_top(role), label)
        if {role, "zookeeper"} <= present:
            yield from _draw_arrow_down(
                _get_middle(role), _get_top(role) + BOX_HEIGHT, _get_top("zookeeper"), client_port
            )
    if {"marathon", "mesos_master"} <= present:
        libprocess = str(site.marathon.libprocess_port or "any port")
        yield from _draw_arrow_pair("marathon", "mesos_master", str(mesos.master.port), libprocess)
    if {"mesos_master", "mesos_slave"} <= present:
        yield from _draw_arrow_pair("mesos_master", "mesos_slave", str(mesos.slave.port), str(mesos.master.port))
    middle = _get_middle("docker")
    if {"mesos_slave", "docker"} <= present:
        left, right, y = _get_right_edge("mesos_slave"), ROLES["docker"].box[0], _get_top("docker") + BOX_HEIGHT // 2
        yield _draw_arrow(f"M{left} {y}H{right - 2}")
        yield _draw_label((left + right) // 2, y - 7, "socket", "middle")
        yield _draw_arrow(f"M{middle} {USERS_BOTTOM}V{_get_top('docker') - 2}")
        tasks = str(mesos.slave.ports).strip("[]").replace(",", ", ")
        yield _draw_label(middle - 7, USERS_BOTTOM + 22, f"tasks: {tasks}", "end")
    if {"docker", "registry"} <= present:
        label = f"{site.registry.port} pull, push"
        yield from _draw_arrow_down(middle, _get_top("docker") + BOX_HEIGHT, _get_top("registry"), label)
    if "registry_web" in present:
        edge, side, y = WIDTH - MARGIN - 10, _get_right_edge("registry_web"), _get_top("registry_web") + BOX_HEIGHT // 2
        yield _draw_arrow(f"M{edge} {USERS_BOTTOM}V{y}H{side + 2}")
        yield _draw_label((edge + side) // 2, y - 7, str(site.registry_web.port), "middle")
        bottom = _get_top("registry") + BOX_HEIGHT  # there is a registry, because the role requires one
        yield _draw_arrow(f"M{middle} {_get_top('registry_web')}V{bottom + 2}")
        yield _draw_label(middle + 7, (bottom + _get_top("registry_web")) // 2 + 4, str(site.registry.port))


def _get_top(role: Role) -> int:
    return ROLES[role].box[1]


def _get_right_edge(role: Role) -> int:
    left, _, width = ROLES[role].box
    return left + width


def _get_middle(role: Role) -> int:
    left, _, width = ROLES[role].box
    return left + width // 2


def _draw_arrow_down(x: int, top: int, bottom: int, label: str) -> Iterator[Markup]:
    yield _draw_arrow(f"M{x} {top}V{bottom - 2}")
    yield _draw_label(x + 7, (top + bottom) // 2 + 4, label)


def _draw_arrow_pair(left: Role, right: Role, port_right: str, port_left: str) -> Iterator[Markup]:
    """Yield arrows in both directions between neighbouring services, each with its destination port."""
    begin, end = _get_right_edge(left), ROLES[right].box[0]
    y = _get_top(left) + BOX_HEIGHT // 2
    yield _draw_arrow(f"M{begin} {y - 9}H{end - 2}")
    yield _draw_label((begin + end) // 2, y - 16, port_right, "middle")
    yield _draw_arrow(f"M{end} {y + 9}H{begin + 2}")
    yield _draw_label((begin + end) // 2, y + 25, port_left, "middle")


def _draw_arrow(path: str) -> Markup:
    return html(t'<path class="edge" d="{path}" marker-end="url(#runbook-tip)"/>')


def _draw_label(x: float, y: float, text: str, anchor: str = "start") -> Markup:
    return html(t'<text class="port" x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>')


# hosts


def _draw_cards(site: Site, top: int, states: States) -> tuple[list[Markup], int]:
    """Return a card for each host, in rows that begin at `top`, and the resulting height of the whole picture."""
    columns = min(4, max(3, math.isqrt(len(site.hosts))))
    gap = 14
    width = (WIDTH - 2 * MARGIN - (columns - 1) * gap) // columns
    parts: list[Markup] = []
    for begin in range(0, len(site.hosts), columns):
        hosts = site.hosts[begin : begin + columns]
        row = [_draw_card(host, width, states) for host in hosts]
        height = max(tall for _, tall in row)
        for column, (content, _) in enumerate(row):
            left = MARGIN + column * (width + gap)
            kind = "card bad" if _find_worst_tone(hosts[column], states) is Tone.BAD else "card"
            frame = html(t'<rect class="{kind}" width="{width}" height="{height}" rx="8"/>')
            parts.append(html(t'<g transform="translate({left} {top})">{frame}{content}</g>'))
        top += height + gap
    return parts, top + MARGIN - gap


def _find_worst_tone(host: HostParameters, states: States) -> Tone | None:
    """Return the tone of the worst state on a host; None without states."""
    return _select_worst({mark_of(states[host.name, role]).tone for role in host.roles} if states else ())


def _select_worst(tones: Collection[Tone]) -> Tone | None:
    return next((tone for tone in (Tone.BAD, Tone.WARNING, Tone.QUIET, Tone.GOOD) if tone in tones), None)


def _draw_squares(site: Site, top: int, states: States) -> tuple[list[Markup], int]:
    """Return a small square for each host in the colour of its worst state, and the height of the whole picture."""
    columns = (WIDTH - 2 * MARGIN) // _PITCH
    parts = []
    for number, host in enumerate(site.hosts):
        x, y = MARGIN + number % columns * _PITCH, top + number // columns * _PITCH
        colour = (_find_worst_tone(host, states) or Tone.QUIET).colour
        title = ", ".join(f"{ROLES[role].title}: {states[host.name, role]}" for role in host.roles)
        parts.append(
            html(
                t'<rect x="{x}" y="{y}" width="{_SQUARE}" height="{_SQUARE}" rx="3" fill="{colour}">'
                t"<title>{host.name}: {title}</title></rect>"
            )
        )
    return parts, top + -(-len(site.hosts) // columns) * _PITCH + MARGIN


def _draw_card(host: HostParameters, width: int, states: States) -> tuple[Markup, int]:
    """Return the card of a host without its frame, and its height."""
    parts = [
        html(
            t'<text class="name" x="12" y="25">{host.name}</text>'
            t'<text class="quiet" x="{width - 12}" y="25" text-anchor="end">{host.address}</text>'
        )
    ]
    x, y = 12, 38
    for text, colour, title in _list_role_chips(host, states):
        size = round(len(text) * 6.3) + 16
        if x + size > width - 8 and x > 12:
            x, y = 12, y + 28
        kind = Markup(' class="alert"') if text.startswith(Tone.BAD.symbol) else ""
        tooltip = html(t"<title>{title}</title>") if title else ""
        parts.append(
            html(
                t'<rect{kind} x="{x}" y="{y}" width="{size}" height="22" rx="11" fill="{colour}" fill-opacity=".16" '
                t'stroke="{colour}" stroke-opacity=".6">{tooltip}</rect><text x="{x + size / 2:g}" y="{y + 15}" '
                t'text-anchor="middle">{text}</text>'
            )
        )
        x += size + 6
    return Markup().join(parts), y + 34


def _list_role_chips(host: HostParameters, states: States) -> Iterable[tuple[str, str, str]]:
    """Yield the text, the colour and the tooltip for each role of a host."""
    for role in host.roles:
        title = ROLES[role].title
        text = title + ROLES[role].chip.format(host=host)
        if states:
            state = states[host.name, role]
            yield f"{mark_of(state).tone.symbol} {text}", ROLES[role].colour, f"{title}: {state}"
        else:
            yield text, ROLES[role].colour, ""
