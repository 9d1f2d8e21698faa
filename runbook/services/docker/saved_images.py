"""The images of the parameter `software` that are not declared under `images`: those of apps that others deployed."""

from __future__ import annotations

from dataclasses import dataclass

from runbook.engine.change import Change
from runbook.engine.step import check_name
from runbook.hosts.facts import HostFacts
from runbook.site import HostParameters, Site
from runbook.site.values import with_tag
from runbook.steps.images import Image, familiar


@dataclass(frozen=True)
class UndeclaredImage(Image):
    """An image that is loaded only where its tag is missing: the tag may have moved on since the backup."""

    def __post_init__(self) -> None:
        check_name(self.tag, "an image")  # `latest` is accepted: an app ran it

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        return None if self.exists_on(host) else super().plan_on(host, pending)


def undeclared_images(site: Site, host: HostParameters) -> tuple[Image, ...]:
    """Return the steps that load these images on a slave. Those of the site's registry are pulled from there."""
    if (software := site.saved_software) is None or "mesos_slave" not in host.roles:
        return ()
    declared = {familiar(with_tag(image.tag)) for image in site.images.values()}
    return tuple(
        UndeclaredImage(image.tag, software.path(image), image.sha256)
        for image in software.contents.images
        if image.tag and image.tag not in declared and image is software.image(image.tag)
        if not image.tag.startswith(f"{site.registry_address}/")
    )
