"""`runbook restore`."""

from pathlib import Path
from typing import Any

import click

from runbook.cli.backup import (
    backup_option,
    directory_option,
    identity_option,
    of_site_option,
    run_operation,
    signers_option,
    without_option,
)
from runbook.cli.common import mode_option, names_option, site_argument
from runbook.cli.gates import gate_options
from runbook.cli.path_types import STORE
from runbook.cli.running import record_options


@click.command()
@site_argument
@directory_option
@backup_option
@click.option(
    "--before",
    metavar="TIME",
    help='Take the newest backup that had ended by then: "today 14:05", "2026-11-30 14:05 UTC", "2 hours ago".',
)
@identity_option
@signers_option
@of_site_option
@names_option("--only", metavar="PARTS", help="Restore these whole parts, for instance database, or znodes.")
@without_option
@names_option("--apps", metavar="APPS", help="Restore the definitions of these apps.")
@names_option("--images", help="Restore these repositories, or REPOSITORY:TAG.")
@names_option("--databases", help="Restore these databases of MySQL.")
@names_option("--tables", help="Restore these tables of MySQL, each as DATABASE.TABLE.")
@names_option("--znodes", metavar="PATHS", help="Restore these trees of other programs in ZooKeeper.")
@names_option("--hosts", help="Restore the configuration of these hosts.")
@names_option("--data", metavar="APPS", help="Restore the data directories of these apps.")
@click.option(
    "--into",
    metavar="NAME",
    help="Restore beside the live data: the selected tables into this new database, or the data to this new path.",
)
@click.option("--save-to", type=STORE, help="Where what is overwritten is saved first.  [default: as --directory]")
@mode_option(
    "plan shows what would be replaced; apply does it; verify reports differences as drift.", "apply", "verify"
)
@gate_options
@record_options
@click.pass_context
def restore(ctx: click.Context, /, site: Path, **options: Any) -> None:
    """Restore SITE from a backup, and write a record.

    Without a selection, all parts are restored, but of the znodes only other programs' missing trees. The cluster
    must be rolled out.
    """
    run_operation(ctx, "restore", site, options["mode"], options)
