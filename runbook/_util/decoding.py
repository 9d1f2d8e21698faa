"""Decode data into typed objects with msgspec, safely from several threads.

When msgspec first meets a class, it publishes its description of that class before it has filled in the fields. A
second thread that uses the description meanwhile crashes the process. So only one thread decodes at a time. That costs
no speed, because msgspec holds the interpreter's lock anyway.

Source: `DataclassInfo_Convert` and `StructInfo_Convert` in msgspec's _core.c; the crash was reproduced with 0.22.0.
"""

import threading

_decoding = threading.RLock()


def from_json[T](data: bytes | str, kind: type[T]) -> T:
    """Return a JSON text as an object of `kind`. Raises msgspec.DecodeError, which includes ValidationError."""
    import msgspec  # a command that decodes nothing starts faster without it

    with _decoding:
        return msgspec.json.decode(data, type=kind)


def from_builtins[T](data: object, kind: type[T]) -> T:
    """Return dicts, lists and scalars as an object of `kind`. Raises msgspec.ValidationError."""
    import msgspec

    with _decoding:
        return msgspec.convert(data, kind)
