"""Limit where a process may write, also as root. Source: landlock(7), and Linux's include/uapi/linux/landlock.h."""

import ctypes
import os
import struct
import sys
from pathlib import Path

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF, _SET_NO_NEW_PRIVS = 444, 445, 446, 38
_VERSION = _PATH_BENEATH = 1
_WRITES = 0b111_1111_1111_0010
"""The rights to write, truncate, create, remove, link and rename. Version 3 (Linux 6.2) has them all."""

_libc = ctypes.CDLL(None, use_errno=True)


def can_confine() -> bool:
    """Return whether the kernel has Landlock with those rights."""
    return sys.platform == "linux" and _libc.syscall(_CREATE_RULESET, None, ctypes.c_size_t(0), _VERSION) >= 3


def confine_writes(*directories: str | Path) -> None:
    """Let this thread, and all that it starts, write only below these directories. Do nothing without Landlock."""
    if not can_confine():
        return
    ruleset = _check(_libc.syscall(_CREATE_RULESET, struct.pack("=Q", _WRITES), ctypes.c_size_t(8), 0))
    for directory in directories:
        descriptor = os.open(directory, os.O_PATH)
        _check(_libc.syscall(_ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", _WRITES, descriptor), 0))
        os.close(descriptor)
    _check(_libc.prctl(_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))))
    _check(_libc.syscall(_RESTRICT_SELF, ruleset, 0))
    os.close(ruleset)


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), f"Landlock: {os.strerror(ctypes.get_errno())}")
    return result
