"""Write HTML, in which every value is escaped unless its type says that it is HTML already."""

from string.templatelib import Interpolation, Template, convert

from markupsafe import Markup, escape


def html(markup: Template) -> Markup:
    """Return a template string as HTML. A slot is escaped, unless it is `Markup`; a list gives all its items.

    >>> items = [html(t"<li>{name}</li>") for name in ("a<b", "c")]
    >>> print(html(t"<ul>{items}</ul>"))
    <ul><li>a&lt;b</li><li>c</li></ul>
    """
    return Markup("".join(part if isinstance(part, str) else _fill_slot(part) for part in markup))


def _fill_slot(slot: Interpolation[object]) -> Markup:
    if slot.conversion or slot.format_spec:
        return escape(format(convert(slot.value, slot.conversion), slot.format_spec))
    return Markup().join(slot.value) if isinstance(slot.value, list | tuple) else escape(slot.value)
