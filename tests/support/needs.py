"""What a test needs beyond a plain user with make, Python, git and OpenSSH's client.

Such a test is `slow`. It is skipped where its need is not met, which fails in CI.

    @needs_program("age")
    def test_…

    pytestmark = needs_root.marks
    pytest.param("busybox", marks=needs_program("busybox").marks)
"""

import os
import shutil
from dataclasses import dataclass

import pytest


@dataclass(frozen=True)
class Need:
    """A decorator for the tests that need `subject`."""

    subject: str
    is_met: bool

    @property
    def marks(self) -> list[pytest.MarkDecorator]:
        return [pytest.mark.slow, pytest.mark.skipif(not self.is_met, reason=f"needs {self.subject}")]

    def __call__[Test](self, test: Test) -> Test:
        for mark in self.marks:
            test = mark(test)
        return test


def needs_program(*names: str) -> Need:
    """Return the need of these programs on the PATH."""
    return Need(" and ".join(names), all(map(shutil.which, names)))


needs_root = Need("root", os.getuid() == 0)
