"""The launcher's side of a stop: ask the kernel, and wait until it has closed its chapter (`stopping.py`).

A provisioner is jupyter_client's hook for the start and the end of a kernel. Without this one, a shutdown kills the
kernel after five seconds, also in the middle of a restart.
"""

import asyncio
import os
import signal
import sys
import time
from contextlib import suppress
from functools import cache
from importlib.metadata import entry_points
from typing import Any

from jupyter_client.provisioning.factory import KernelProvisionerFactory
from jupyter_client.provisioning.local_provisioner import LocalProvisioner

from runbook._util.stdio import write_to_terminal
from runbook.run.cells import notebook_copy
from runbook.run.kernels import kernel_app, stopping

NAME = "runbook-fork"
"""The name of the entry point. Its class, `ForkedProvisioner`, can also fork the kernels of a rollout."""
LOCAL = "local-provisioner"
"""The name of jupyter_client's own provisioner."""
WAITING = "waiting for the chapter to stop at a safe point: a restart in progress ends first, with its rollback\n"
_QUIET = 2.0
"""Seconds of a wait before `WAITING` is shown."""
_PROGRAMS = ("ipykernel_launcher", kernel_app.__name__)


@cache  # the search reads the metadata of every installed package
def is_installed() -> bool:
    """Return whether jupyter_client finds the provisioner. False if the package was updated but not reinstalled."""
    return NAME in entry_points(group="jupyter_client.kernel_provisioners").names


def make_default() -> None:
    """Use the provisioner in this process wherever jupyter_client would use its own.

    For a kernel without a chapter in mode `apply`, both behave the same.
    """
    factory = KernelProvisionerFactory.instance()
    if factory.default_provisioner_name == LOCAL and factory.provisioners.get(NAME):
        factory.default_provisioner_name = NAME


def _is_this_python(program: str) -> bool:
    """Return whether `program` is this environment's Python. Several environments may link to one interpreter."""
    is_beside = os.path.dirname(program) == os.path.dirname(sys.executable)
    return is_beside and os.path.realpath(program) == os.path.realpath(sys.executable)


class WaitingProvisioner(LocalProvisioner):
    """Starts local kernels. A shutdown first waits until the kernel has closed a chapter in mode `apply`."""

    async def pre_launch(self, **options: Any) -> dict[str, Any]:
        """Return the launch options. A kernel of this Python environment also loads the extension `stopping`.

        A kernel of papermill gets the path of its notebook, whose text a record keeps.
        """
        launch = await super().pre_launch(**options)
        if notebook := notebook_copy.loaded_by_papermill.get():
            launch["env"] = {**launch["env"], notebook_copy.PAPERMILL_INPUT: notebook}
        program, *arguments = launch["cmd"]
        if _is_this_python(program) and any(name in arguments for name in _PROGRAMS):
            launch["cmd"] = [program, *arguments, *stopping.ARGUMENTS]
        return launch

    @property
    def is_applying(self) -> bool:
        """Whether the kernel has an open chapter in mode `apply`."""
        manager: Any = self.parent
        return stopping.is_guarded(manager.connection_file)

    def request_stop(self, number: int = signal.SIGTERM) -> bool:
        """Ask the kernel to stop at a safe point. Return False, and do nothing, unless it `is_applying`."""
        if self.pid is None or not self.is_applying:
            return False
        with suppress(ProcessLookupError):  # it has ended
            os.kill(self.pid, number)
        return True

    def signal_group(self, number: int) -> None:
        """Send a signal to the kernel and its children. Unlike `send_signal`, a signal handler may call this."""
        if self.process is not None and self.pgid:
            with suppress(ProcessLookupError):  # it has ended
                os.killpg(self.pgid, number)

    async def send_signal(self, signum: int) -> None:
        """Send a signal. The SIGINT with which a shutdown begins becomes a request to stop, and a wait for it."""
        manager: Any = self.parent
        request = stopping.CTRL_C if isinstance(sys.exception(), KeyboardInterrupt) else stopping.SHUTDOWN
        if signum == signal.SIGINT and manager.shutting_down and self.request_stop(request):
            if not await self._wait_for_close(_QUIET):
                write_to_terminal(WAITING)
                await self._wait_for_close(stopping.TIMEOUT)  # a frozen kernel cannot keep its own limit
        else:
            await super().send_signal(signum)

    async def _wait_for_close(self, seconds: float) -> bool:
        """Return whether the kernel closes its chapter within `seconds`."""
        deadline = time.monotonic() + seconds
        while self.is_applying:
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.02)
        return True
