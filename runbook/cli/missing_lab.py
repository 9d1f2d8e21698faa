"""What `runbook lab` prints while the lab, a distribution of its own, is not installed."""

import json
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from urllib.request import url2pathname

import click

from runbook.errors import RunbookError, install_hint


@click.command(add_help_option=False, context_settings={"ignore_unknown_options": True, "allow_extra_args": True})
def lab() -> None:
    """A cluster for rehearsals. Not installed: run this command to see how to install it."""
    raise RunbookError("the lab is not installed", hint(_read_install_origin()))


def hint(origin: dict[str, Any]) -> str:
    """Return how to install the lab from where the runbook came. `origin` is its `direct_url.json` (PEP 610)."""
    url = origin.get("url", "")
    if "vcs_info" in origin:
        return install_hint(f"git+{url}@{origin['vcs_info']['commit_id']}#subdirectory=rehearsal")
    if urlsplit(url).scheme == "file":
        source = Path(url2pathname(urlsplit(url).path))
        if (source / "rehearsal" / "pyproject.toml").is_file():
            return install_hint(str(source / "rehearsal"))
        if (wheel := source.with_name(source.name.replace("runbook-", "runbook_rehearsal-", 1))).is_file():
            return install_hint(str(wheel))
    return f"{install_hint('git+REPOSITORY#subdirectory=rehearsal')}, with the URL of the runbook's repository"


def _read_install_origin() -> dict[str, Any]:
    try:
        return dict(json.loads(distribution("runbook").read_text("direct_url.json") or "{}"))
    except PackageNotFoundError:
        return {}
