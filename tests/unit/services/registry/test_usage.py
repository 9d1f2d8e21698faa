"""Which names of images may mean the registry of the site."""

from pathlib import Path

import pytest

from runbook.engine.hosts import Hosts
from runbook.services.registry import usage
from runbook.services.registry.names import ImageName
from runbook.site import Site


@pytest.mark.parametrize(
    ("port", "image", "is_used"),
    [
        (443, "registry.test/shop:1", True),
        (80, "registry.test/shop:1", True),
        (443, "registry.test:443/shop:1", True),
        (443, "registry.test:5000/shop:1", False),
        (443, "library/shop:1", False),
        (5000, "registry.test/shop:1", False),
    ],
)
def test_an_address_may_omit_a_default_port(
    port: int, image: str, is_used: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parameters = f"""
        name: test
        hosts: [{{name: node1, address: 127.0.0.1, roles: [docker, registry]}}]
        open_ports: 1-65535
        registry: {{port: {port}}}
    """
    monkeypatch.setattr(usage, "_list_container_images", lambda hosts: [("container shop on node1", image)])
    with Hosts.of(Site.parse(parameters, tmp_path / "site.yml")) as hosts:
        assert (ImageName("shop", "1") in usage.image_users(hosts)) is is_used
