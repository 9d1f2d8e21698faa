"""`runbook board` and `runbook console`: pages for the browser."""

from pathlib import Path

import click

from runbook.cli.common import combined, mode_option, reason_option, site_argument
lazy from runbook.cluster.cluster import Cluster
lazy from runbook.engine.modes import Mode
lazy from runbook.pages import server
lazy from runbook.pages.board.chapter import ClusterBoard
lazy from runbook.pages.console.chapter import RegistryConsole
lazy from runbook.services.registry.questions import ping_registry

_page_options = combined(
    site_argument,
    click.option("--bind", metavar="ADDRESS", default="127.0.0.1", show_default=True, help="Address to listen on."),
    click.option("--port", type=click.IntRange(1, 65535), default=8866, show_default=True, help="Port to listen on."),
    mode_option("plan shows what an action would do; apply asks and does it.", "apply"),
    reason_option,
)


@click.command()
@_page_options
def console(site: Path, bind: str, port: int, mode: str, reason: str | None = None) -> None:
    """Serve a web page to manage SITE's registry.

    Prints an address that contains a token; whoever has it can use the page. Press Ctrl-C to end.
    """
    page = server.ServedPage(
        Path("notebooks/operations/registry_console.ipynb"),
        "Registry console of {site.name} ({site.registry_address})",
        RegistryConsole,
        lambda loaded: ping_registry(Cluster(loaded)),
    )
    server.serve(page, site, bind=bind, port=port, mode=Mode(mode), show=click.echo, reason=reason or "")


@click.command()
@_page_options
@click.option(
    "--language", type=click.Choice(["en", "zh"]), default="en", show_default=True, help="Language of the labels."
)
def board(site: Path, bind: str, port: int, mode: str, language: str, reason: str | None = None) -> None:
    """Serve a live web page of the whole cluster of SITE.

    Prints an address that contains a token; whoever has it can use the page. Press Ctrl-C to end.
    """
    page = server.ServedPage(Path("notebooks/operations/cluster_board.ipynb"), "Board of {site.name}", ClusterBoard)
    server.serve(
        page, site, bind=bind, port=port, mode=Mode(mode), show=click.echo, reason=reason or "", language=language
    )
