"""Attach old paths, names and members to the modules of `runbook` while they are imported.

`runbook/__init__.py` asks `find_spec` before each import of one of its modules. Type checkers see nothing of this, so
new code cannot use an old name. Source: 'The import system' in Python's language reference.
"""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import CodeType, ModuleType
from typing import Any

from runbook._released import released_argument, warn
from runbook._released.lookup import OLD_PATHS, OldNames, resolve
from runbook._released.modules import MODULES, NOW_PACKAGES
from runbook._released.names import ARGUMENTS, CLASSES, EXTENSIONS, MEMBERS

_WITH_OLD_NAMES = OLD_PATHS | {path.rpartition(".")[0] for path in OLD_PATHS}
_WITH_ANYTHING_OLD = {*_WITH_OLD_NAMES, *ARGUMENTS, *CLASSES, *EXTENSIONS}


def find_spec(name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    """Return how to import the module `name` from the directories in `path`; None if it has nothing old."""
    if name in MODULES and name not in NOW_PACKAGES:
        return ModuleSpec(name, _AliasLoader())  # type: ignore[arg-type]
    if name not in _WITH_ANYTHING_OLD:
        return None
    spec = PathFinder.find_spec(name, path)
    if spec is None or spec.loader is None:  # without a loader: a directory that has only a `__pycache__` left
        return ModuleSpec(name, _FormerModuleLoader())  # type: ignore[arg-type]
    spec.loader = _AttachingLoader(spec)  # type: ignore[assignment]
    return spec


class _AliasLoader:
    """Imports a module that has moved. Its old path is the very same module."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return a stand-in that has the module's names: another thread may get it before it is replaced."""
        stand_in = ModuleType(spec.name)
        module = import_module(MODULES[spec.name])
        vars(stand_in)["__getattr__"] = partial(getattr, module)
        return stand_in

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(MODULES[module.__name__])

    def get_code(self, name: str) -> CodeType:
        """Return the code for `python -m`, with which installed kernelspecs start their kernel."""
        spec: Any = importlib.util.find_spec(MODULES[name])
        code: CodeType = spec.loader.get_code(spec.name)
        return code


class _FormerModuleLoader:
    """Imports a module that has no file any more, and consists of old names."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        _attach_old_names(module)

    def get_code(self, name: str) -> CodeType:
        """Return the code for `python -m`: none of these modules was a program."""
        return compile("", name, "exec")


class _AttachingLoader:
    """Imports one of today's modules with Python's own loader, and then adds what it once had."""

    def __init__(self, spec: ModuleSpec) -> None:
        self._spec = spec
        self._loader: Any = spec.loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        module.__loader__ = self._spec.loader = self._loader
        vars(module).pop("__getattr__", None)  # a reload keeps the namespace
        self._loader.exec_module(module)
        _attach_old_names(module)


def _attach_old_names(module: ModuleType) -> None:
    """Add a module's old names, calls, argument names and class members to it, as the tables list them."""
    if module.__name__ in _WITH_OLD_NAMES:
        vars(module)["__getattr__"] = OldNames(module)
    if module.__name__ in EXTENSIONS:
        resolve(EXTENSIONS[module.__name__])(module)
    for name, (old, new) in ARGUMENTS.get(module.__name__, {}).items():
        accept_old = released_argument(old, new)
        setattr(module, name, accept_old(getattr(module, name)))
    for kind in CLASSES.get(module.__name__, ()):
        for name, target in MEMBERS[kind].items():
            setattr(getattr(module, kind), name, _Member(f"{kind}.{name}", target))


class _Member:
    """A member that a class once had. Only its use on an instance warns, so that tools can list the class."""

    def __init__(self, old: str, target: str) -> None:
        self._old = old
        self._successor, _, self._adapter = target.partition(" by ")

    def __get__(self, instance: object, owner: type) -> Any:
        """Return the member's adapter or successor. Warn if it is read from an instance."""
        if instance is None:
            return resolve(self._adapter) if self._adapter else getattr(owner, self._successor, self)
        warn(self._old, self._successor)
        if not self._adapter:
            return getattr(instance, self._successor)
        adapter = resolve(self._adapter)
        if hasattr(adapter, "__get__"):
            return adapter.__get__(instance, owner)
        return adapter
