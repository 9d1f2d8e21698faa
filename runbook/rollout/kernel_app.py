"""The program of the runbook's kernels: ipykernel, without what the operator has configured for other work.

A startup file or a profile of IPython could change the working directory, the code that runs, or what is recorded.
"""

from __future__ import annotations

from typing import Any

from ipykernel.kernelapp import IPKernelApp


class PlainKernelApp(IPKernelApp):
    """A kernel that is configured by its command line alone."""

    def load_config_file(self, *args: Any, **kwargs: Any) -> None:
        """Read no configuration, of the profile or of the system."""

    def _run_startup_files(self) -> None:
        """Run neither PYTHONSTARTUP nor the files in the `startup` directories. IPython has no option for those."""


if __name__ == "__main__":
    PlainKernelApp.launch_instance()
