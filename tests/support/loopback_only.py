"""Keeps unit tests from opening SSH connections to the made-up addresses of their sites."""

import ipaddress
from collections.abc import Callable
from typing import Any

import pytest


def is_foreign(address: str) -> bool:
    """Return whether this is an IP address outside the loopback network."""
    try:
        return not ipaddress.ip_address(address).is_loopback
    except ValueError:  # a name
        return False


def guarded(connect: Callable[..., None], refused: list[str]) -> Callable[..., None]:
    """Return paramiko's `SSHClient.connect`, which fails the test at a foreign address and adds that to `refused`."""

    def connect_locally(client: object, hostname: str, **options: Any) -> None:
        if options.get("sock") is None and is_foreign(
            hostname
        ):  # with `sock`, the test's own gateway or proxy connects
            refused.append(hostname)
            pytest.fail(
                f"a unit test opened SSH to {hostname}: give it a model of the host (tests/support/models/host.py)"
            )
        connect(client, hostname, **options)

    return connect_locally
