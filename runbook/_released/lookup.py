"""Find a name that a module once had. `importing` installs this as the module's `__getattr__` (PEP 562)."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from types import FrameType, ModuleType
from typing import Any

from runbook._released import warn
from runbook._released.modules import MODULES, NOW_PACKAGES, SPLIT
from runbook._released.names import NAMES
from runbook._released.removed import REMOVED, refusal

OLD_PATHS = {*MODULES, *SPLIT, *NAMES, *REMOVED}

_STAR_IMPORT = ("IMPORT_STAR", "CALL_INTRINSIC_1")
"""The instruction of `from module import *`: in Python 3.11, and from 3.12 on. Source: the documentation of `dis`."""


class OldNames:
    """The `__getattr__` of a module with old names. One that the module defines itself is asked first."""

    def __init__(self, module: ModuleType) -> None:
        self._path = module.__name__
        self._own = vars(module).get("__getattr__")

    def __call__(self, name: str) -> Any:
        """Return an old attribute of the module.

        Raises AttributeError, or ImportError for an import of a removed one.
        """
        if self._own is not None:
            with suppress(AttributeError):
                return self._own(name)
        caller = sys._getframe(1)
        # Tools take `__all__` for the module's interface, so only the statement gets the old names.
        if name == "__all__" and _get_instruction(caller) in _STAR_IMPORT:
            return _list_public_names(self._path)
        if message := refusal(self._path, name):
            if _get_instruction(caller) == "IMPORT_FROM":  # which would replace the message of an AttributeError
                raise ImportError(message, name=self._path)
            raise AttributeError(message)
        return old_attribute(self._path, name)


class CallableModule(ModuleType):
    """A module whose name was that of a function of its package in a still earlier release."""

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        package, _, name = self.__name__.rpartition(".")
        return replaced(package, name)(*args, **kwargs)


def make_callable(module: ModuleType) -> None:
    """Let a module stand for the function of the same name too."""
    module.__class__ = CallableModule


def old_attribute(module: str, name: str) -> Any:
    """Return a submodule or a name that `module` once had. Raises AttributeError."""
    if f"{module}.{name}" in OLD_PATHS:
        return import_module(f"{module}.{name}")
    if name in NAMES.get(module, {}):
        return replaced(module, name)
    if _may_have_moved(module, name):
        for heir in map(import_module, _list_successor_modules(module)):
            if hasattr(heir, name):
                return getattr(heir, name)
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


def replaced(module: str, name: str) -> Any:
    """Warn of an entry of `NAMES`, and return its adapter or its successor."""
    successor, _, adapter = NAMES[module][name].partition(" by ")
    warn(f"{module}.{name}", successor.replace(":", "."))
    return resolve(adapter or successor)


def resolve(name: str) -> Any:
    """Return the object `module:attribute`; a module that begins with a dot is one of this package."""
    import pkgutil

    if name.startswith("."):
        name = f"{__package__}{name}"
    return pkgutil.resolve_name(name)


def _list_successor_modules(module: str) -> Sequence[str]:
    """Return the modules that have taken over names from `module`."""
    if module in NOW_PACKAGES:
        return (MODULES[module],)
    return SPLIT.get(module, ())


def _may_have_moved(module: str, name: str) -> bool:
    if name.startswith("__") or not _list_successor_modules(module):
        return False
    # `from package import module` asks for the attribute before it imports the module.
    is_package = "__path__" in vars(sys.modules[module])
    return not is_package or importlib.util.find_spec(f"{module}.{name}") is None


def _list_public_names(module: str) -> list[str]:
    names = [*vars(import_module(module)), *NAMES.get(module, ())]
    for heir in _list_successor_modules(module):
        names += (name for name in _list_public_names(heir) if _may_have_moved(module, name))
    return [name for name in dict.fromkeys(names) if not name.startswith("_")]


def _get_instruction(frame: FrameType) -> str:
    """Return the name of the instruction that a frame is executing."""
    import dis

    return dis.opname[frame.f_code.co_code[frame.f_lasti]]
