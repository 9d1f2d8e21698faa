"""Start the fork server of a run. This module imports little, so that a command can start the server first."""

import os
import re
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any

from runbook._util.paths import upwards
from runbook.run.kernels import fork_server


def provide_server(options: Mapping[str, Any]) -> AbstractContextManager[fork_server.ForkServer | None]:
    """Return a context manager that yields the option `server`, or else starts and stops one for these options.

    The server preloads what the notebooks import from this package. Modules of the user are left to the kernels: they
    may read the environment, which the server does not have.
    """
    if options.get("server") is not None:
        return nullcontext(options["server"])
    paths = _guess_notebooks(options)
    text = "".join(path.read_text("utf-8", errors="replace") for path in paths if os.access(path, os.R_OK))
    imports = re.findall(r"from (runbook(?!\.own\b)(?:\.\w+)*) import (\w+)", text)
    preloaded = list(dict.fromkeys(f"{module}:{name}" for module, name in imports))
    return fork_server.started(preloaded, one_kernel=options.get("operation") is not None)


def _guess_notebooks(options: Mapping[str, Any]) -> list[Path]:
    """Return the notebooks that will probably run. The options are not validated yet; a wrong guess only costs time."""
    directory = Path(options.get("notebooks") or upwards("notebooks"))
    if operation := options.get("operation"):
        return [directory / "operations" / f"{operation}.ipynb"]
    paths = sorted(directory.glob("[0-9]*.ipynb"))
    named = set(str(options.get("chapters")).split(","))
    selected = [path for path in paths if named & {path.name[:2].removeprefix("0"), path.stem[3:]}]
    if len(selected) == len(named):
        return selected
    return paths
