"""The provisioner with which jupyter_client gets the kernels of a rollout from its fork server."""

import asyncio
import contextlib
import math
import os
import queue
import time
from typing import Any, cast

from jupyter_client.asynchronous.client import AsyncKernelClient
from traitlets import Instance

from runbook.run.kernels.fork_server import ForkServer, Kernel, relevant
from runbook.run.kernels.kernelspecs import KERNEL
from runbook.run.kernels.provisioner import WaitingProvisioner


class ImpatientClient(AsyncKernelClient):
    """A client that is ready when the kernel answers.

    jupyter_client's own client also waits for 0.2 s of silence. nbclient ignores output that belongs to no cell.
    """

    async def wait_for_ready(self, timeout: float | None = None) -> None:
        """Wait until the kernel answers and its output arrives. Raises RuntimeError after `timeout` seconds."""
        manager: Any = self.parent
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            self.kernel_info()
            with contextlib.suppress(queue.Empty):
                await self.get_shell_msg(timeout=1)
                await self.get_iopub_msg(timeout=0.2)
                return
            if not await manager.is_alive():
                raise RuntimeError("Kernel died before replying to kernel_info")
            if time.monotonic() > deadline:
                raise RuntimeError(f"Kernel didn't respond in {timeout} seconds")


class ForkedProvisioner(WaitingProvisioner):
    """Forks kernels from `server` if possible; otherwise starts them like jupyter_client's own provisioner."""

    server = Instance(ForkServer, allow_none=True)

    async def launch_kernel(self, cmd: list[str], **options: Any) -> Any:
        """Fork the kernel, or else start a new process. Store that process, and return the connection info."""
        process = self._try_to_fork(cmd, **options)
        if process is None:
            return await super().launch_kernel(cmd, **options)
        self.process = cast(Any, process)  # like a Popen
        self.pid = self.pgid = process.pid
        self.cwd = options.get("cwd") or os.getcwd()
        return self.connection_info

    async def shutdown_requested(self, restart: bool = False) -> None:
        """Wait briefly for the kernel to exit, which is usually immediate; jupyter_client polls only every 0.1 s."""
        for _ in range(50):
            if await self.poll() is not None:
                break
            await asyncio.sleep(0.005)

    def _try_to_fork(
        self, cmd: list[str], *, env: dict[str, str], stderr: Any = None, cwd: str | None = None, **_: Any
    ) -> Kernel | None:
        """Return a forked kernel; None if the command or the environment needs a Python of its own, or fork fails."""
        program, arguments = cmd[: len(KERNEL)], cmd[len(KERNEL) :]
        if self.server is None or program != KERNEL or relevant(env) != self.server.environment:
            return None
        environment = {**env, "JPY_PARENT_PID": str(os.getpid())}
        try:
            return self.server.fork(
                arguments, environment, cwd or os.getcwd(), 1, 2 if stderr is None else stderr.fileno()
            )
        except OSError:
            return None
