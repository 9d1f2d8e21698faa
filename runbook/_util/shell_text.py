"""Build shell text from template strings. Every value is quoted, unless it is an `Sh`."""

import shlex
from collections.abc import Iterable
from string.templatelib import Interpolation, Template, convert


class Sh(str):
    """Text that is already sh. `sh` and `quote` return it; `Sh(text)` vouches for a text that is a script."""

    __slots__ = ()

    def join(self, parts: Iterable[object], /) -> Sh:
        """Return the parts with this text between them. Each is quoted, unless it is shell text.

        >>> Sh(" && ").join([sh(t"cd {'my files'}"), sh(t"ls")])
        "cd 'my files' && ls"
        """
        return Sh(super().join(map(_as_shell_text, parts)))


def sh(script: Template) -> Sh:
    """Return a template string as shell text, in which each slot is one word. Raises ValueError for NUL.

    >>> path, options = "it's here", ["-l", "a b"]
    >>> print(sh(t"ls {options} {path}"))
    ls -l 'a b' 'it'"'"'s here'

    A list or a tuple gives a word for each item. Shell text, such as the result of another `sh`, is inserted as it is:
    to pass it as one word, as to `sh -c`, use `quote`. Never put a slot between quotes, which would end its own.
    """
    if not isinstance(script, Template):
        raise TypeError('sh takes a template string, such as t"ls {path}": in any other, values are not quoted')
    return Sh("".join(part if isinstance(part, str) else _fill_slot(part) for part in script))


def quote(value: object) -> Sh:
    """Return `value` as one word of sh. Raises ValueError for NUL, which cannot be passed to a program."""
    text = str(value)
    if "\0" in text:
        raise ValueError("a NUL character cannot be passed to a shell")
    return Sh(shlex.quote(text))


def _fill_slot(slot: Interpolation[object]) -> Sh:
    if slot.conversion or slot.format_spec:
        return quote(format(convert(slot.value, slot.conversion), slot.format_spec))
    return _as_shell_text(slot.value)


def _as_shell_text(value: object) -> Sh:
    if isinstance(value, list | tuple):
        return Sh(" ").join(value)
    return value if isinstance(value, Sh) else quote(value)
