"""Names and calls of earlier releases. New code uses none of this; each use warns and names its successor.

Begin with the two tables: `modules` lists every old path, which is an alias and does not warn, and `names` lists every
old name, member and argument. `importing` attaches both while a module is imported, so its source does not name them.
An adapter is loaded when it is used. It stands in for a name whose successor differs in more than the name, and lives
in the module of its subject, such as `mesos` or `steps`. `removed` lists the names without a successor.

Today's code refers to this package only where it must take part: `site` keeps lookups in a `Site` working; `records`,
`old_blame`, `locks` and `checkout` deal with files of earlier releases; `chapter` and `sections` keep the old names in
a `Chapter`.
"""

from __future__ import annotations

import sys
import warnings
from abc import ABCMeta
from collections.abc import Callable
from functools import wraps
from os import PathLike
from typing import Any, TypeVar

Function = TypeVar("Function", bound=Callable[..., Any])


def warn(old: str, successor: str) -> None:
    """Warn on behalf of the first caller outside this package: by default, Python shows only warnings of `__main__`."""
    frame, level = sys._getframe(), 1
    while frame.f_back and frame.f_globals.get("__name__", "").startswith(__name__):
        frame, level = frame.f_back, level + 1
    warnings.warn(f"{old} is deprecated: use {successor}", DeprecationWarning, stacklevel=level)


def released_argument(old: str, new: str) -> Callable[[Function], Function]:
    """Let a function, or the constructor of a class, accept the argument `new` under the name `old` as well."""
    import inspect

    def decorate(function: Any) -> Any:
        """Return a wrapper that accepts `old` with a warning. For a class, replace its `__init__` in place."""
        if isinstance(function, type):
            function.__init__ = decorate(function.__init__)  # type: ignore[misc]
            return function

        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            if old in kwargs and new not in kwargs:
                warn(f"the argument {old} of {function.__qualname__}", new)
                kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        signature = inspect.signature(function)
        parameters = list(signature.parameters.values())
        first = list(signature.parameters).index(new)
        optional = [item.replace(default=...) if item.default is item.empty else item for item in parameters[first:]]
        alias = optional[0].replace(name=old, kind=inspect.Parameter.KEYWORD_ONLY)
        vars(call)["__signature__"] = signature.replace(parameters=[*parameters[:first], *optional, alias])
        return call

    return decorate


class OpensParameterFile(ABCMeta):
    """The base of the metaclass of chapters (`chapter.py`)."""

    def __call__(cls, site_file: Any = None, *args: Any, **kwargs: Any) -> Any:
        """Create a chapter. The first notebooks open one with `ZooKeeper(site_file, mode=mode, yes=yes)`."""
        if isinstance(site_file, str | PathLike):
            warn(f"{cls.__name__}(site_file)", f"{cls.__name__}.open(site_file)")
            return cls.open(site_file, *args, **kwargs)  # type: ignore[attr-defined]
        if site_file is None:
            return super().__call__(*args, **kwargs)
        return super().__call__(site_file, *args, **kwargs)
