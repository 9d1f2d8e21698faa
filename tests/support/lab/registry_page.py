"""A registry with content on the first node of a lab, and the parameters of chapter 8 for it.

Its container, ports and directory differ from those of other chapters.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from rehearsal import Lab, Node
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.services.docker import steps as docker_steps
from runbook.services.registry.client import Registry
from runbook.site import Site
from runbook.steps.containers import Container
from runbook.steps.images import Image

REGISTRY, PAGE = "page-test-registry", "page-test"
REGISTRY_PORT, PAGE_PORT = 8310, 8311  # below the ports that slaves give to tasks
DIRECTORY = "/opt/page-test"
PUSHED = ("base/userland:1", "demo/hello:1.0", "demo/hello:1.1", "emptied:1")
LISTED = ("base/userland", "demo/hello")
"""The repositories with tags. `emptied` stays in the catalog without any."""


@dataclass(frozen=True)
class Prepared:
    """The node, and the parameters, in the directory of the lab's, because of the relative paths in them."""

    node: Node
    site_file: Path
    site: Site


@contextmanager
def prepared(lab: Lab) -> Iterator[Prepared]:
    """Run Docker and a registry with content, but no web UI. At the end all but Docker is removed."""
    parameters: dict[str, Any] = yaml.safe_load(lab.site_file.read_text())
    parameters["registry"] = {"container": REGISTRY, "port": REGISTRY_PORT, "data_dir": DIRECTORY}
    parameters["registry_web"] = {"container": PAGE, "port": PAGE_PORT, "variables": "url"}
    parameters["mesos"]["slave"]["ports"] = "[8700-9100]"
    site_file = lab.site_file.with_name("page-test.yml")
    site_file.write_text(yaml.safe_dump(parameters))
    site, node = Site.load(site_file), lab.nodes[0]
    try:
        _run(site)
        for tag in PUSHED:
            name = f"127.0.0.1:{REGISTRY_PORT}/{tag}"  # Docker trusts the registries of its own host
            pushed = lab.exec(node, f"docker tag lab/userland:1 {name} && docker push {name}")
            assert pushed.status == 0, pushed.stderr
        with Registry.of(site) as registry:
            registry.delete("emptied", registry.digest("emptied", "1"))
            assert list(registry.repositories()) == [*LISTED, "emptied"]
        yield Prepared(node, site_file, site)
    finally:
        names = " ".join(f"127.0.0.1:{REGISTRY_PORT}/{tag}" for tag in PUSHED)
        lab.exec(node, f"docker rm -f {PAGE} {REGISTRY}; docker rmi {names}; rm -rf {DIRECTORY}")
        site_file.unlink()


def _run(site: Site) -> None:
    with Hosts.of(site, "registry", mode=Mode.APPLY, yes=True) as hosts:
        hosts.apply([docker_steps.install(site), docker_steps.service(site)])
        images = [site.image(name) for name in (site.registry.image, "userland")]
        hosts.apply([Image(image.tag, image.file, image.sha256) for image in images])
        deletes = {"REGISTRY_STORAGE_DELETE_ENABLED": "true"}
        volumes = {DIRECTORY: "/var/lib/registry"}
        hosts.apply([Container(REGISTRY, images[0].tag, {REGISTRY_PORT: 5000}, deletes, volumes)])
