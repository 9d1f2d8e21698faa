"""Elements of SVG pictures. The pictures load nothing, and are readable on light and dark pages."""

import base64
from collections.abc import Iterable, Mapping, Sequence

from markupsafe import Markup

from runbook._util.html_text import html

EMPTY = "rgba(128,128,128,.22)"
"""The colour of unused capacity."""
_SWITCH = Markup("<style>.runbook-svg{display:block!important}.runbook-svg+img{display:none}</style>")


def text(x: float, y: float, content: object, *, anchor: str = "start", weight: int = 400, fill: str = "") -> Markup:
    """Return a line of text; `y` is its baseline."""
    aligned = html(t' text-anchor="{anchor}"') if anchor != "start" else ""
    weighted = html(t' font-weight="{weight}"') if weight != 400 else ""
    colour = fill or "currentColor"
    return html(t'<text x="{x:g}" y="{y:g}" font-size="12" fill="{colour}"{aligned}{weighted}>{content!s}</text>')


def bar(x: float, y: float, width: float, height: float, colour: str) -> Markup:
    return html(t'<rect x="{x:g}" y="{y:g}" width="{width:.4g}" height="{height:g}" rx="2" fill="{colour}"/>')


def step_line(corners: Sequence[tuple[float, float]], colour: str, dashes: str = "none") -> Markup:
    """Return a line that keeps the height of each point until the next one. A single point is a dot."""
    path = "".join(
        f"H{x:.1f}V{y:.1f}" if position else f"M{x:.1f} {y:.1f}h0" for position, (x, y) in enumerate(corners)
    )
    stroke = html(t'stroke="{colour}" stroke-width="2" stroke-linecap="round" stroke-dasharray="{dashes}"')
    return html(t'<path d="{path}" fill="none" {stroke}/>')


def cut(name: str, most: int) -> str:
    """Return a name of at most `most` characters, without its middle if it is longer: names differ at both ends."""
    head = most // 2
    return name if len(name) <= most else f"{name[:head]}…{name[head + 1 - most :]}"


def group(tooltip: str, *parts: Markup) -> Markup:
    return html(t"<g><title>{tooltip}</title>{parts}</g>")


def legend(colours: Mapping[str, str], y: float) -> list[Markup]:
    return [
        part
        for position, (name, colour) in enumerate(colours.items())
        for part in (bar(position * 90, y, 12, 12, colour), text(position * 90 + 18, y + 10, name))
    ]


def picture(title: str, width: float, height: float, parts: Iterable[Markup]) -> Markup:
    """Return the complete SVG element, `width` pixels wide. It shrinks on narrow pages."""
    return html(
        t'<svg xmlns="http://www.w3.org/2000/svg" role="img" aria-label="{title}" '
        t'font-family="system-ui,sans-serif" viewBox="0 0 {width:g} {height:g}" width="{width:g}" '
        t'style="max-width:100%"><title>{title}</title>{list(parts)}</svg>'
    )


def to_html(element: Markup) -> Markup:
    """Return an SVG element as HTML for a cell: itself, with its tooltips and the page's colours, or else as an image.

    From an untrusted notebook, such as a record's, JupyterLab removes style sheets and all of an SVG but its words.
    """
    source = f"data:image/svg+xml;base64,{base64.b64encode(element.encode()).decode()}"
    return html(
        t'{_SWITCH}<div class="runbook-svg" style="display:none" hidden>{element}</div>'
        t'<img alt="picture" src="{source}" style="background:white;max-width:100%">'
    )
