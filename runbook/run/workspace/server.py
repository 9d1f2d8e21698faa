"""`runbook open`: JupyterLab on working copies of the notebooks, inside a new record.

JupyterLab runs in this process, which therefore notices its end and closes the record. If the process is killed, its
Jupyter kernels stop as well (`kernels/stopping.py`), and the record is closed like that of a killed rollout.
"""

import os
import shutil
import signal
import time
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from secrets import token_urlsafe
from types import FrameType
from typing import Any

lazy from jupyterlab.labapp import LabApp
lazy from traitlets.config import Config

from runbook import own
from runbook._util import sockets
from runbook._util.paths import upwards
from runbook._util.stdio import write_to_terminal
from runbook.engine.modes import Mode
from runbook.records import record
from runbook.run import signals
from runbook.run.kernels import jupyter_environment
from runbook.run.recording import Recording
from runbook.run.workspace import copies, settings
from runbook.run.workspace.start_page import StatusPanel
from runbook.run.workspace.state import WORKING_COPIES
from runbook.secrets import register
from runbook.site import Site
lazy from runbook.run.kernels.provisioner import WaitingProvisioner

PORT = 8888
"""JupyterLab's default port. If it is in use, the next free port is taken."""


def serve(
    site_file: Path,
    *,
    mode: Mode = Mode.PLAN,
    port: int | None = None,
    browser: bool = True,
    notebooks: Path | None = None,
    outputs: Path | None = None,
    show: Callable[[str], None] = print,
    status: Callable[[Path], StatusPanel] | None = None,
    reason: str = "",
) -> Path | None:
    """Run JupyterLab until it is shut down, or until Ctrl-C, SIGTERM or SIGHUP. Must be called in the main thread.

    Returns the directory of the closed record; None if no chapter was run, in which case there is no record. `show`
    prints messages for the operator. `status` asks the cluster of a parameter file, for the start page.
    Raises ParameterError (parameter file, notebooks, a port in use) and RecordError.
    """
    site = Site.load(site_file)
    retries = 0 if port else 50
    if port is not None:
        sockets.check_port("127.0.0.1", port, "port", "choose another --port")
    originals = notebooks or upwards("notebooks")
    outputs = outputs or upwards("outputs")
    inputs = {"reason": reason} if reason else None
    # Each chapter takes the lock while it is open.
    recording = Recording.open(site, mode, outputs, show, takes_lock=False, inputs=inputs)
    directory = recording.directory
    working_copies = directory / WORKING_COPIES
    try:
        working_copies.mkdir()
        for note in copies.create(site, mode, originals, working_copies, status, reason):
            recording.note(note)
        if problems := site.missing_secrets():  # also masks the others in saved notebooks
            show("\n".join(map(str, problems)))
            show("The chapters that need these secrets will refuse to open until you start this command again.")
        token = token_urlsafe(32)
        register(token)
        with sockets.directory(f"kernel-{'x' * 36}-ipc-99") as temporary, jupyter_environment.isolated():
            os.environ["JUPYTER_RUNTIME_DIR"] = temporary  # has the sockets of the kernels, whose paths must be short
            settings.write_defaults(Path(temporary))
            config = settings.configuration(working_copies, Path(temporary), port or PORT, retries, token, browser)
            with warnings.catch_warnings(action="ignore"):  # about deprecated names that JupyterLab itself uses
                server = _create_server(config, directory, own.beside(originals))
                url = f"http://127.0.0.1:{server.port}/lab/tree/{copies.START}?token={token}"
                lines = (
                    f"JupyterLab with the notebooks of {site.name}, mode {mode}:",
                    f"  {url}",
                    f"The record is {directory}. Ctrl-C ends JupyterLab and closes it.",
                )
                server.io_loop.add_callback(show, "\n".join(lines))  # after the callback that listens on the port
                with _stop_on_signals(server):
                    server.start()
    finally:
        closed = _close_record(recording, originals)
    return closed


def _create_server(config: Mapping[str, Any], directory: Path, modules: Path) -> Any:
    """Return a JupyterLab server. Set this process's variables so that its kernels continue the record in `directory`,
    and import the user's `modules`.
    """
    os.environ[own.VARIABLE] = str(modules)
    os.environ[record.VARIABLE] = str(directory.absolute())

    LabApp.serverapp_config = {"jpserver_extensions": dict(settings.EXTENSIONS)}
    return LabApp.initialize_server([], config=Config(config))  # type: ignore[no-untyped-call]


@contextmanager
def _stop_on_signals(server: Any) -> Iterator[None]:
    """In the block, stop the server at the first signal, and kill applying kernels at a second; afterwards, ignore
    signals. The shutdown waits for each chapter in mode `apply`.
    """
    first_at: float | None = None
    applying: list[WaitingProvisioner] = []

    def end(number: int, frame: FrameType | None) -> None:
        """Stop the server at the first signal. At a further one, kill the kernels that were applying."""
        nonlocal first_at
        if first_at is None:
            first_at = time.monotonic()
            kernels = server.kernel_manager
            for name in kernels.list_kernel_ids():
                provisioner = kernels.get_kernel(name).provisioner
                if isinstance(provisioner, WaitingProvisioner) and provisioner.is_applying:
                    applying.append(provisioner)
            if applying:
                write_to_terminal("ending JupyterLab. A second signal (Ctrl-C) aborts.\n")
            server.stop(from_signal=True)
        elif not signals.is_echo(number, first_at):
            for provisioner in applying:
                provisioner.signal_group(signal.SIGKILL)

    signals.handle(end)
    try:
        yield
    finally:
        signals.handle(signal.SIG_IGN)


def _close_record(recording: Recording, originals: Path) -> Path | None:
    """Close the record without its unused copies, and return it. If nothing was done, delete it and return None."""
    directory = recording.directory
    working_copies = directory / WORKING_COPIES
    copies.remove_unused(originals, working_copies)
    if copies.is_unused(working_copies):
        recording.journal.close()
        shutil.rmtree(directory)
        record.release(directory)
        return None
    copies.mask_commands(working_copies)
    recording.reload_site()
    recording.close()
    return directory
