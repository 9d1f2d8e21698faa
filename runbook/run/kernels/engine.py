"""The engine that runs notebooks: `papermill --engine runbook`, and every rollout.

Differences from papermill's own engine:
- Kernels are reached over Unix sockets in a private directory, not over TCP, which other users can reach.
- A parameter that the notebook does not have is refused before a kernel is started.
- Known secrets are masked in outputs before they are written.
- The executed notebook is written atomically and never overwrites the file of another run.
- The notebook's metadata contain the reason why it stopped: a killed kernel, a cell timeout, `sys.exit`, an error. The
  cell in which it stopped is marked as failed, later cells as not run; papermill 2.7 marks all of them as completed if
  the kernel died.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from nbformat import NotebookNode

from runbook._util.names import unknown
from runbook.errors import ParameterError
from runbook.run.cells.parameter_cells import list_assigned
from runbook.run.kernels import papermill_hooks, provisioner
from runbook.run.kernels.kernel import NotebookKernel

# papermill imports this module whichever engine it uses, and has no other hook.
provisioner.make_default()
papermill_hooks.end_recorded_approvals()


class RunbookEngine:
    """The engine that papermill finds by the name `runbook`.

    papermill imports this module during its own import, so papermill's classes can only be imported inside functions.
    """

    @staticmethod
    def execute_notebook(
        nb: NotebookNode,
        kernel_name: str,
        output_path: str | None = None,
        progress_bar: bool | Mapping[str, Any] = True,
        log_output: bool = False,
        autosave_cell_every: int = 30,
        start_timeout: int = 60,
        execution_timeout: int | None = None,
        kernel: NotebookKernel | None = None,
        input_path: str | None = None,
        **options: Any,
    ) -> NotebookNode:
        """Run a notebook whose parameters are already inserted, and return it with its outputs.

        Timeouts are in seconds; `kernel` is used instead of a new one. `nb.metadata.papermill.stopped` states why the
        notebook stopped before its end. Raises ParameterError for unknown parameters, RecordError if the output file
        exists, and nbclient's DeadKernelError and CellTimeoutError.
        """
        from runbook.run.kernels.execution import NotebookClient, NotebookState

        refuse_unknown(nb, nb.metadata.papermill.get("parameters", {}))
        state = NotebookState(
            nb,
            output_path=output_path,
            progress_bar=progress_bar,
            log_output=log_output,
            autosave_cell_every=autosave_cell_every,
        )
        state.notebook_start()
        try:
            with closing(kernel) if kernel else _start_own_kernel(kernel_name, output_path) as started:
                NotebookClient(
                    state,
                    started,
                    kernel_name=kernel_name,
                    timeout=execution_timeout,
                    startup_timeout=start_timeout,
                    log_output=log_output,
                    **{"record_timing": False, **options},  # papermill's metadata has the times of each cell
                ).execute()
        finally:
            state.notebook_complete()
        return nb

    @staticmethod
    def nb_kernel_name(nb: NotebookNode, name: str | None = None) -> str:
        """Return the name of the notebook's kernel, as papermill's own engine does."""
        from papermill.utils import nb_kernel_name

        return str(nb_kernel_name(nb, name))

    @staticmethod
    def nb_language(nb: NotebookNode, language: str | None = None) -> str:
        """Return the language of the notebook, as papermill's own engine does."""
        from papermill.utils import nb_language

        return str(nb_language(nb, language))


@contextmanager
def _start_own_kernel(name: str, output_path: str | None) -> Iterator[NotebookKernel]:
    """Yield a new kernel for papermill's command, and close it. After Ctrl-C, print the kernel's stderr."""
    with closing(NotebookKernel(name, os.environ, output_path, None)) as kernel:
        try:
            yield kernel
        except KeyboardInterrupt:
            sys.stderr.write(kernel.stderr.read_text(encoding="utf-8", errors="replace"))
            raise


def has_parameters(cell: NotebookNode) -> bool:
    """Return whether a cell is a code cell with the tag `parameters`."""
    return cell.cell_type == "code" and "parameters" in cell.metadata.get("tags", [])


def parameters_of(nb: NotebookNode) -> frozenset[str]:
    """Return the names of the variables that are assigned in cells tagged `parameters`."""
    return frozenset(name for cell in nb.cells if has_parameters(cell) for name in list_assigned(cell.source))


def refuse_unknown(nb: NotebookNode, names: Iterable[str]) -> None:
    """Raise ParameterError for parameters that the notebook does not have; papermill only warns about them."""
    path = Path(nb.metadata.papermill.get("input_path") or "notebook")
    if problems := unknown(names, parameters_of(nb), path):
        raise ParameterError(problems)
