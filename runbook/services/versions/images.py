"""The images of a site as steps. That of MySQL cannot change its version under the same tag."""

from dataclasses import replace

from runbook.services.versions.table import version_of_tag
from runbook.site import Site
from runbook.steps.images import Image


def image_step(site: Site, key: str) -> Image:
    """Return the step for the image `key`, irreplaceable if it is MySQL's and its tag has no minor version.

    Raises ParameterError if it is not declared.

    A tag such as `mysql:8` may move to another minor version. The deployed app names the tag, so its next task would
    convert the data, without a deployment that could be refused.
    """
    step = Image.of(site.image(key))
    if key != site.mysql.image or version_of_tag(step.tag):
        return step
    return replace(
        step,
        irreplaceable="at its next restart, MySQL would open its data with the new image, which may have another "
        "version",
    )
