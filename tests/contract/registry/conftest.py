"""What the contract tests of the registry run against.

RUNBOOK_CONTRACT_REGISTRY (a base URL) is a real registry with deletion enabled and without a login; the tests push
images of a few bytes below `contract-…/` and delete their manifests at the end. RUNBOOK_CONTRACT_REGISTRY_CA
is the file of its CA, if it speaks TLS. Without them, registries of Debian's package docker-registry (2.8.2) run on the
loopback; those with other settings (read-only, TLS, tokens, …) do so in any case.
RUNBOOK_CONTRACT_REGISTRY_COMMAND replaces that package: a command that serves with the configuration file after it.
"""

import os
import shlex
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from rehearsal_support.programs import real_command

from runbook.services.registry.client import Registry
from tests.support.programs import registry as registry_daemon
from tests.support.programs.registry import Pusher, running


@pytest.fixture(scope="session")
def binary(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The program of a real registry."""
    directory = tmp_path_factory.mktemp("docker-registry")
    if not (command := real_command("registry")):
        return registry_daemon.program(directory)
    program = directory / registry_daemon.PACKAGE
    program.write_text(f'#!/bin/sh\n[ "$1" != serve ] || shift\nexec {shlex.join(command)} "$@"\n')  # `serve` is of 2.4
    program.chmod(0o755)
    return program


@pytest.fixture(scope="session")
def is_2_3(binary: Path) -> bool:
    """Whether that program is the document's release, which has neither OCI images nor a limit for the catalog."""
    return " v2.3." in subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout


@pytest.fixture(scope="session")
def is_3(binary: Path) -> bool:
    """Whether that program is registry 3, which has no schema 1, and lists the repositories that have manifests."""
    version = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout.split()[-1]
    return version.removeprefix("v").startswith("3.")


@pytest.fixture
def with_schema_1(is_3: bool) -> None:
    if is_3:
        pytest.skip("registry 3 has no schema 1")


@pytest.fixture(scope="session")
def pusher(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pusher]:
    """Pushes to the registry under test."""
    given, ca = (os.environ.get(f"RUNBOOK_CONTRACT_REGISTRY{suffix}") for suffix in ("", "_CA"))
    if given:
        pushes = Pusher(given.rstrip("/"))
        if ca:
            pushes.trust(ca)
        yield pushes
        pushes.delete_all()
        return
    directory = tmp_path_factory.mktemp("registry")
    with running(request.getfixturevalue("binary"), directory, storage={"delete": {"enabled": True}}) as registry:
        yield Pusher(registry.url)


@pytest.fixture
def client(pusher: Pusher) -> Iterator[Registry]:
    ca = os.environ.get("RUNBOOK_CONTRACT_REGISTRY_CA")
    with Registry(pusher.url, ca=Path(ca) if ca else None) as registry:
        yield registry


@pytest.fixture
def group() -> str:
    """The first part of the names of the test's repositories, which no other test uses."""
    return f"contract-{time.time_ns():x}"
