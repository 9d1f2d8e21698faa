"""`python -m docs.transcripts [SCENE]...`, which `make transcripts` runs."""

import click

import rehearsal
from docs.example import ROOT
from docs.transcripts.page import Page
from docs.transcripts.reader import Reader, move_in
from docs.transcripts.scenes import SCENES, page_of

HOME = ROOT / "build" / "transcripts"


@click.command()
@click.argument("scenes", nargs=-1, type=click.Choice(list(SCENES)))
def main(scenes: tuple[str, ...]) -> None:
    """Play these scenes on the lab, by default all, and write what their commands print into their pages.

    The tutorial recreates the lab's nodes. The other scenes continue with its cluster and its working directory.
    """
    lab = rehearsal.attach()
    if lab is None:
        raise click.ClickException("there is no lab: run `make lab`")
    with lab:
        for name in scenes or SCENES:
            if name == "tutorial" or not HOME.exists():
                move_in(HOME, lab)
            click.echo(f"# {name}")
            SCENES[name](Reader(Page(page_of(name)), HOME, lab))


if __name__ == "__main__":
    main()
