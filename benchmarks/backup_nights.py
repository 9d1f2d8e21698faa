"""Compare the stored size of nightly backups of MySQL with restic's: `python -m benchmarks.backup_nights`.

The lab's server gets one large table that stays as it is, and a small one that gains 10 rows each night. The runbook
backs it up, and restic stores the output of mysqldump. Both compress and encrypt. Each dump must have every row.
"""

import secrets
import shutil
import tempfile
from pathlib import Path

import click

from benchmarks import backups, lab, measure, report
from benchmarks.backup_database import USUAL, back_up, database, dump_plain, fill
from benchmarks.report import Sheet
from runbook.site import Site

RESTIC = "mysqldump, then restic"
FILES = "mysqldump, a file for each night"


def stored(directory: Path) -> int:
    """Return the bytes of all files below a directory."""
    return sum(path.stat().st_size for path in directory.rglob("*") if path.is_file())


def measured(site: Site, megabytes: int, nights: int) -> tuple[Sheet, str]:
    """Return the table of the sizes, and the version of the server. Raises BenchmarkError."""
    sizes: dict[str, list[int]] = {backups.COMMAND: [], RESTIC: [], FILES: []}
    with tempfile.TemporaryDirectory() as temporary, database(site) as version:
        file, store, repository = (Path(temporary, name) for name in ("dump.sql", "store", "restic"))
        restic = ["restic", "--no-cache", "--repo", str(repository)]
        password = {"RESTIC_PASSWORD": secrets.token_hex()}
        measure.execute(RESTIC, [*restic, "init", "--repository-version", "2"], password)
        expected = fill(site, "large", 1000 * megabytes)
        dumped = 0
        for _ in range(nights):
            expected += fill(site, "small", 10)
            back_up(backups.COMMAND, site, store, expected)
            sizes[backups.COMMAND].append(stored(store))
            dump_plain(site, file, expected)
            dumped += file.stat().st_size
            sizes[FILES].append(dumped)
            measure.execute(RESTIC, [*restic, "backup", str(file)], password)
            sizes[RESTIC].append(stored(repository))
    rows = [
        (tool, f"{first / 1e6:,.1f}", f"{last / 1e6:,.1f}", f"{last / first:.2f}")
        for tool, (first, *_, last) in sizes.items()
    ]
    columns = ("tool", "MB after the first", "MB after all", "all ÷ first")
    return Sheet(f"Stored size: {nights} nightly backups of {megabytes:,} MB", columns, rows), version


@click.command()
@click.option("--megabytes", type=click.IntRange(min=1), default=USUAL, show_default=True, help="The size of the dump.")
@click.option("--nights", type=click.IntRange(min=2), default=10, show_default=True, help="The number of backups.")
@report.SAVE
def main(megabytes: int, nights: int, save: bool) -> None:
    """Measure the stored size of nightly backups of the lab's database."""
    if not shutil.which("restic"):
        raise click.ClickException("install restic 0.14 or later")
    restic = measure.execute(RESTIC, ["restic", "version"], {}).output.split()[1]
    sheet, version = measured(lab.site(), megabytes, nights)
    backups.publish({"server": version, "restic": restic}, [sheet], save=save)


if __name__ == "__main__":
    main()
