"""The program of the runbook's kernels: ipykernel, without what the operator has configured for other work.

A startup file or a profile of IPython could change the working directory, the code that runs, or what is recorded.
"""

import os
import sys
from typing import Any

from runbook._util import exit_handlers
from runbook._util.paths import may_import_from_here


def application_class() -> Any:
    """Import ipykernel, and return the class of a kernel that is configured by its command line alone."""
    from ipykernel.kernelapp import IPKernelApp

    class PlainKernelApp(IPKernelApp):
        def load_config_file(self, *args: Any, **kwargs: Any) -> None:
            """Read no configuration, of the profile or of the system."""

        def _run_startup_files(self) -> None:
            """Run neither PYTHONSTARTUP nor the files in the `startup` directories, for which IPython has no option."""

        def init_path(self) -> None:
            """Let cells import from the working directory, after the standard library. Under -P, IPython does not."""
            if os.environ.get("PYTHONSAFEPATH") or not may_import_from_here():
                return
            installed = (index for index, path in enumerate(sys.path) if path.endswith("-packages"))
            sys.path.insert(next(installed, 0), "")

        def start(self) -> None:
            """Serve until the kernel is shut down, and then close the open chapter."""
            super().start()  # type: ignore[no-untyped-call]
            exit_handlers.call_all()

    return PlainKernelApp


if __name__ == "__main__":
    application_class().launch_instance()
