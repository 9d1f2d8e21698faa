"""Build HTML from template strings. Every value is escaped, unless it is `Markup`."""

from string.templatelib import Interpolation, Template, convert

from markupsafe import Markup, escape


def html(markup: Template) -> Markup:
    """Return a template string as HTML. A slot is escaped, unless it is `Markup`; a list gives all its items.

    >>> items = [html(t"<li>{name}</li>") for name in ("a<b", "c")]
    >>> print(html(t"<ul>{items}</ul>"))
    <ul><li>a&lt;b</li><li>c</li></ul>
    """
    texts = iter(markup.strings)
    parts = [next(texts)]
    for slot, text in zip(markup.interpolations, texts, strict=True):
        parts += _fill_slot(slot), text
    return Markup("".join(parts))


def _fill_slot(slot: Interpolation[object]) -> str:
    value = slot.value
    if slot.conversion or slot.format_spec:
        return escape(format(convert(value, slot.conversion), slot.format_spec))
    if isinstance(value, Markup):  # as most are; `escape` would copy it
        return value
    return "".join(map(escape, value)) if isinstance(value, list | tuple) else escape(value)
