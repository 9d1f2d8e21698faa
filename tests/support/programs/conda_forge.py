"""Real programs from conda-forge, installed once into the user's cache."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest


def programs(name: str, *packages: str) -> Path:
    """Return the directory with the programs of `packages`, which are kept under `name`. Install them, or skip."""
    prefix = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "runbook-tests", name)
    if (prefix / "complete").exists():
        return prefix / "bin"
    manager = shutil.which("micromamba") or shutil.which("conda")
    if manager is None:
        pytest.skip(f"{name} is installed with micromamba or conda, and neither is on the PATH")
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with (prefix.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            command = [manager, "create", "-y", "-q", "-p", str(prefix), "--override-channels", "-c", "conda-forge"]
            try:
                subprocess.run([*command, *packages], capture_output=True, text=True, check=True, timeout=600)
            except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
                pytest.skip(f"{name} could not be installed from conda-forge: {str(error.stderr)[-300:]}")
            (prefix / "complete").touch()
    return prefix / "bin"


def compose() -> Path:
    """Return the program of Docker Compose."""
    return programs("docker-compose", "docker-compose") / "docker-compose"
