"""`runbook images`."""

from pathlib import Path

import click

from runbook.cli.common import names_option, site_argument
lazy from runbook.operations.images import lines, save
lazy from runbook.site import Site


@click.group()
def images() -> None:
    """Save images as archives for a closed network."""


@images.command("save")
@site_argument
@names_option("--images", "names", help="Save only these images, by their keys in SITE.")
@click.option("--no-pull", is_flag=True, help="Save images that this machine's Docker already has; do not pull.")
def images_save(site: Path, names: tuple[str, ...], no_pull: bool) -> None:
    """Pull the images of SITE and save them as archives.

    Needs Docker and internet access. Each image is pulled by its tag and saved as the archive that SITE names. An
    archive that already matches its SHA-256 in SITE is left alone. Checksums that SITE lacks are printed last; copy
    them into its section `images`.
    """
    saved = []
    for image in save(Site.load(site), names, pull=not no_pull):
        saved.append(image)
        click.echo(image)
    click.echo(lines(saved), nl=False)
