"""The execution of one notebook in its own kernel, for the engine of the runbook (`engine.py`)."""

import asyncio
import logging
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import nbformat
from jupyter_core.utils import ensure_event_loop
from nbclient.exceptions import CellExecutionError, CellTimeoutError, DeadKernelError
from nbformat import NotebookNode
from papermill.clientwrap import PapermillNotebookClient
from papermill.engines import NotebookExecutionManager
from papermill.log import logger

from runbook.errors import RecordError
from runbook.output import OUTPUT
from runbook.records import files, record
from runbook.run.cells.masking import NotebookSerializer, mask_cell_outputs
from runbook.run.kernels.cell_log import LARGEST_OUTPUT, measure_output
from runbook.run.kernels.kernel import NotebookKernel
from runbook.run.kernels.pulse import Pulse
from runbook.secrets import mask_output, mask_outputs
from runbook.secrets.cells import mask_cell

logger.addHandler(logging.NullHandler())  # the notebook contains what papermill logs

OUTPUT_TIMEOUT = 120
"""Seconds to wait for the remaining output of a cell after the cell ended."""
NOT_RUN = "not run"
"""The status of cells after the one in which the notebook stopped."""


class Halted(RuntimeError):
    """The rollout ended a notebook that ran beside others, after a signal or an error elsewhere."""


class NotebookState(NotebookExecutionManager):  # type: ignore[misc]
    """The status of each cell of a notebook, and the file to which the executed notebook is written."""

    def __init__(self, nb: NotebookNode, **options: Any) -> None:
        super().__init__(nb, **options)
        self._serializer = NotebookSerializer()
        self._written = False
        self._holding = False

    def cell_start(self, cell: NotebookNode, cell_index: int | None = None, **options: Any) -> None:
        """Record the start of a cell. The file is not rewritten, because it already has all earlier outputs."""
        self._holding = True
        super().cell_start(cell, cell_index, **options)
        self._holding = False

    def stopped(self, cell: NotebookNode, reason: str) -> None:
        """Record that the notebook stopped in `cell`, and why."""
        self.cell_exception(cell)
        self.nb.metadata.papermill["stopped"] = mask_output(reason)

    def cell_complete(self, cell: NotebookNode, cell_index: int | None = None, **options: Any) -> None:
        """Mask secrets in the outputs of a cell, and record its end."""
        if "outputs" in cell:
            cell.outputs = nbformat.from_dict(mask_cell_outputs(cell))
        self._holding = cell.cell_type != "code"  # text changes nothing in the file
        super().cell_complete(cell, cell_index, **options)
        self._holding = False

    def notebook_complete(self, **options: Any) -> None:
        """Record the end of the notebook, and mark the cells that were not run."""
        for cell in self.nb.cells:
            if cell.metadata.papermill["status"] == self.PENDING:
                cell.metadata.papermill["status"] = NOT_RUN
        if "widgets" in self.nb.metadata:
            self.nb.metadata.widgets = nbformat.from_dict(mask_outputs(self.nb.metadata.widgets))
        self._serializer = NotebookSerializer()  # masks all cells with the secrets that are known by now
        super().notebook_complete(**options)

    def save(self, **options: Any) -> None:
        """Write the notebook, unless `_holding` is set. Raises RecordError if another run has written the file."""
        if self._holding:
            return
        self.last_save_time = self.now()
        if self.output_path is None:
            return
        if "://" in self.output_path or self.output_path == "-":  # a remote store or standard output: left to papermill
            super().save(**options)
            return
        path, content = Path(self.output_path), self._serializer.serialize(self.nb)
        if self._written:
            files.replace(path, content)
            return
        try:
            files.create(path, content)
        except FileExistsError as error:
            message = f"{path}: an executed notebook already exists"
            raise RecordError(
                message, "choose another path for the output notebook; records are never overwritten"
            ) from error
        self._written = True


class NotebookClient(PapermillNotebookClient):  # type: ignore[misc]
    """Runs the cells of one notebook in its own kernel.

    With a `pulse`, `timeout` limits the seconds for which a cell gives no sign of life; otherwise its whole run time.
    `halted` returns the reason if the notebook must end; it is called before each cell and every second.
    `stopping` does so if the notebook must only begin no further cell.
    """

    def __init__(
        self,
        state: NotebookState,
        kernel: NotebookKernel,
        timeout: int | None = None,
        pulse: Pulse | None = None,
        halted: Callable[[], str | None] = lambda: None,
        stopping: Callable[[], str | None] = lambda: None,
        **options: Any,
    ) -> None:
        super().__init__(
            state,
            timeout=None if pulse else timeout,
            iopub_timeout=OUTPUT_TIMEOUT,
            raise_on_iopub_timeout=True,  # otherwise output would be lost silently
            coalesce_streams=True,  # a secret printed in pieces is only found in joined text
            log=logger,
            **options,
        )
        self._kernel = kernel
        self._pulse, self._patience = pulse or Pulse(), timeout if pulse else None
        self._silent = False
        self._halted, self._stopping = halted, stopping
        self._kept = self._cut = self._messages = 0  # characters kept and cut of the current cell, and messages cut

    def create_kernel_manager(self) -> Any:
        """Return the manager of the given kernel, which `execute` shuts down at its end."""
        return self._kernel.manager()

    def start_new_kernel_client(self) -> Any:
        """Connect to the kernel. If it ends or stays silent, raise RuntimeError with what it printed."""
        try:
            return super().start_new_kernel_client()
        except RuntimeError as error:
            raise RuntimeError("\n".join([str(error), *self._kernel.last_words()])) from error

    def execute(self, **options: Any) -> NotebookNode:
        """Run the notebook, and shut its kernel down."""
        with _cancel_tasks_on_interrupt():
            return cast(NotebookNode, super().execute(**options))

    def papermill_execute_cells(self) -> None:
        """Run the cells until one fails, and store in the notebook why it stopped.

        An exception in the code of a cell is shown in the notebook; other errors, such as a timeout or a dead kernel,
        are raised.
        """
        for index, cell in enumerate(self.nb.cells):
            try:
                self.nb_man.cell_start(cell, index)
                self._pulse.beat()
                self._execute_unless_halted(cell, index)
            except CellExecutionError as error:
                # If the display of a result fails, ipykernel replies `NoneType`; only the output has the error.
                shown = [(item.ename, item.evalue) for item in cell.outputs if item.output_type == "error"]
                name, value = shown[-1] if shown and error.ename == "NoneType" else (error.ename, error.evalue)
                # Outside a section, nothing else names the place.
                code, _, _ = mask_cell(cell.source).strip().partition("\n")
                reason = f"sys.exit({value})" if name == "SystemExit" else f"`{code}`: {name}: {value}"
                self.nb_man.stopped(cell, self._stopping() or reason)
                break
            except CellTimeoutError as error:
                reason = f"cell timeout: still running after {self.timeout} s"
                if "IOPub" in str(error):  # the cell itself ended
                    reason = f"the end of its output did not arrive within {self.iopub_timeout} s"
                self.nb_man.stopped(cell, reason)
                raise
            except DeadKernelError:
                if self._silent:
                    reason = f"cell timeout: no sign of life for {self._patience} s"
                    self.nb_man.stopped(cell, reason)
                    raise CellTimeoutError(reason) from None
                self.nb_man.stopped(cell, self._describe_kernel_exit())
                raise
            except BaseException as error:
                self.nb_man.stopped(cell, str(error) or type(error).__name__)
                raise
            finally:
                self._report_cut(cell)
                self.nb_man.cell_complete(cell, index)

    def _execute_unless_halted(self, cell: NotebookNode, index: int) -> None:
        """Execute one cell. Raises Halted if the rollout stops before the cell begins, or aborts while it runs."""
        if reason := self._halted() or self._stopping():
            raise Halted(reason)
        try:
            with _cancel_tasks_on_interrupt():
                self.execute_cell(cell, index)
        except DeadKernelError:
            if reason := self._halted():
                raise Halted(reason) from None
            raise

    async def _async_check_alive(self) -> None:
        """End a cell that was silent for too long, or is halted. nbclient calls this every second while a cell runs."""
        await super()._async_check_alive()
        if self._halted():
            raise DeadKernelError("halted")
        if self._patience is not None and self._pulse.silence > self._patience:
            self._silent = True
            raise DeadKernelError("silent")  # the only error upon which nbclient stops waiting for the cell

    def process_message(self, msg: dict[str, Any], cell: NotebookNode, cell_index: int) -> NotebookNode | None:
        """Beat the pulse, and add a kernel's message to the cell. Output beyond `LARGEST_OUTPUT` is only counted."""
        if msg["msg_type"] == "clear_output":
            self._kept = 0
        elif msg["msg_type"] in OUTPUT:
            self._pulse.beat()
            content, room = msg["content"], LARGEST_OUTPUT - self._kept
            size = measure_output(content)
            if size > room:
                beginning = content.get("text", "")[:room]
                self._cut, self._messages = self._cut + size - len(beginning), self._messages + 1
                if not beginning:
                    return None
                msg, size = {**msg, "content": {**content, "text": beginning}}, len(beginning)
            self._kept += size
        return cast(NotebookNode | None, super().process_message(msg, cell, cell_index))

    def _report_cut(self, cell: NotebookNode) -> None:
        """Report any cut output in the cell and in the rollout's journal, and reset the counters."""
        cut, messages = self._cut, self._messages
        self._kept = self._cut = self._messages = 0
        if not messages:
            return
        text = f"runbook: {messages} messages ({cut} characters) of output were cut here; "
        text += f"a notebook keeps {LARGEST_OUTPUT} characters per cell\n"
        cell.outputs.append(nbformat.v4.new_output("stream", name="stderr", text=text))
        if directory := self._kernel.environment.get(record.VARIABLE):
            with record.journal_of(Path(directory)) as journal:
                journal.append({"event": "output_cut", "messages": messages, "characters": cut})

    def _describe_kernel_exit(self) -> str:
        """Return the exit status or the signal that ended the kernel, and its last lines of stderr."""
        status = self.km.provisioner.process.returncode
        end = f"ended with exit status {status}"
        if status < 0:
            end = f"killed by signal {-status} ({signal.Signals(-status).name})"
        return "\n".join([f"kernel {end}", *self._kernel.last_words()])


@contextmanager
def _cancel_tasks_on_interrupt() -> Iterator[None]:
    """Cancel nbclient's tasks if a signal stops their event loop.

    They would continue when the loop next runs, to shut the kernel down, and their errors would replace the signal as
    the reason why the notebook stopped.
    """
    try:
        yield
    except KeyboardInterrupt:
        loop = ensure_event_loop()
        if not loop.is_running():  # inside another loop, as in JupyterLab, nbclient works in a thread without signals
            loop.set_exception_handler(_log_unless_interrupted)
            if tasks := [task for task in asyncio.all_tasks(loop) if task.cancel()]:
                loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        raise


def _log_unless_interrupted(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    if not isinstance(context.get("exception"), KeyboardInterrupt):  # the caller has received it
        loop.default_exception_handler(context)
