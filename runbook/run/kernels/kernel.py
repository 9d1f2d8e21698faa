"""The Jupyter kernel of one notebook. It starts in the background, so a rollout prepares it a chapter ahead."""

import asyncio
import os
import signal
from collections.abc import Mapping
from concurrent import futures
from pathlib import Path
from typing import Any, cast

from jupyter_client.manager import AsyncKernelManager
from nbclient.util import run_sync

from runbook._util import sockets
from runbook.run.kernels import forked_kernels, stopping
from runbook.run.kernels.fork_server import ForkServer
from runbook.run.kernels.kernelspecs import OwnPython
from runbook.run.kernels.provisioner import NAME, WaitingProvisioner, is_installed

ARGUMENTS = (
    "--IPKernelApp.exec_lines=import runbook.output; runbook.output.keep_all()",  # so that no output is lost
    "--HistoryManager.hist_file=:memory:",  # as nbclient does
)
"""The options of a Python kernel."""
CLOSING = stopping.TIMEOUT
"""Seconds that a kernel gets to stop at a safe point."""


class NotebookKernel:
    """A kernel of the kernelspec `name`, reached over Unix sockets in a private directory. The caller closes it.

    `notebook` is the path of the executed notebook, if there is one. `server` forks the kernel if it can. The file
    `stderr` has what the process prints outside of cells: the log of ipykernel, and the messages of a crash.
    """

    def __init__(
        self, name: str, environment: Mapping[str, str], notebook: str | None, server: ForkServer | None
    ) -> None:
        self.environment = dict(environment)
        if notebook is not None:  # Jupyter passes the notebook's path to its kernel in the same way
            self.environment["JPY_SESSION_NAME"] = os.path.abspath(notebook)
        self._name, self._server = name, server
        self._directory = sockets.directory("kernel-ipc-99")
        self.stderr = Path(self._directory.name, "stderr")
        self._thread = futures.ThreadPoolExecutor(1, thread_name_prefix="kernel")
        self._started = self._thread.submit(self._start_kernel)

    def wait(self) -> None:
        """Wait until the process was started, or could not be."""
        futures.wait([self._started])

    def manager(self) -> AsyncKernelManager:
        """Return the manager of the kernel. A kernel that died while idle is replaced. Raises NoSuchKernel."""
        if not run_sync(self._started.result().is_alive)():
            self._shut_down_kernel()
            self._started = self._thread.submit(self._start_kernel)
        return self._started.result()

    def interrupt(self) -> None:
        """Ask the kernel to stop at a safe point; without an open chapter, interrupt its cell. Waits for nothing."""
        provisioner = self._find_provisioner()
        if provisioner is not None and not provisioner.request_stop():
            provisioner.signal_group(signal.SIGINT)

    def abort(self) -> None:
        """Kill the kernel. Waits for nothing."""
        if provisioner := self._find_provisioner():
            provisioner.signal_group(signal.SIGKILL)

    def _find_provisioner(self) -> WaitingProvisioner | None:
        """Return the kernel's provisioner; None if it is not the runbook's, or the start is pending or has failed."""
        if not self._started.done() or self._started.exception() is not None:
            return None
        provisioner = self._started.result().provisioner
        return provisioner if isinstance(provisioner, WaitingProvisioner) else None

    def last_words(self) -> list[str]:
        """Return the last lines of `stderr`, which have the cause if the process ended."""
        return self.stderr.read_text(encoding="utf-8", errors="replace").strip().splitlines()[-3:]

    def close(self) -> None:
        """Kill the kernel if it still runs, and remove its directory. A second call does nothing."""
        self._thread.shutdown()
        if self._started.exception() is None:
            self._shut_down_kernel()
        self._directory.cleanup()

    def _start_kernel(self) -> AsyncKernelManager:
        """Start the kernel process, forked from the server if possible, and return its manager."""
        connection = str(self.stderr.with_name("kernel.json"))  # the sockets are beside it: keep it short
        manager = AsyncKernelManager(
            kernel_name=self._name, kernel_spec_manager=OwnPython(), transport="ipc", connection_file=connection
        )
        assert manager.kernel_spec is not None
        is_python = manager.kernel_spec.language == "python"
        if is_python and self._server is not None and is_installed():
            provisioner = {"provisioner_name": NAME, "config": {"server": self._server}}
            manager.kernel_spec.metadata["kernel_provisioner"] = provisioner
            manager.client_factory = forked_kernels.ImpatientClient
        arguments = list(ARGUMENTS) if is_python else []
        with self.stderr.open("wb") as stderr:
            starting = manager.start_kernel(extra_arguments=arguments, env=self.environment, stderr=stderr)
            asyncio.run(cast(Any, starting))  # `run_sync` would leave an event loop open in this thread
        return manager

    def _shut_down_kernel(self) -> None:
        """Kill the kernel if it still runs, and free its sockets and its connection file."""
        manager = self._started.result()
        if run_sync(manager.is_alive)():
            run_sync(manager.shutdown_kernel)(now=True)
        else:
            run_sync(manager.cleanup_resources)()
