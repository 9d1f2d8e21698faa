"""Compare two nights of an app's data with restic: `python -m benchmarks.backup_data`.

A directory of random files is saved, 1 % of its files are rewritten, one is added and one removed, and it is saved
again. The runbook reads it through a real sshd on the loopback, and asks a double of Marathon; restic reads it locally.
Both compress and encrypt. The runbook's second copy must equal the directory.
"""

import random
import secrets
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import click
import yaml

from benchmarks import backups, fleet, measure, report
from benchmarks.backup_nights import stored
from benchmarks.backups import Timing
from benchmarks.fleet import BenchmarkError
from benchmarks.report import Sheet
from runbook.operations.backup.data.summary import TreeSummary
from tests.support.doubles.http_server import Loopback
from tests.support.doubles.marathon import FakeMarathon, parameters

RESTIC = "restic"


def write_file(top: Path, number: int, size: int, chance: random.Random) -> None:
    """Write the file with this number. Each directory has 1,000."""
    path = top / str(number // 1000) / str(number)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(chance.randbytes(size))


def write_site(host: fleet.Fleet, port: int) -> Path:
    """Write the parameters of a site with this one host, and with Marathon at a port of the loopback."""
    site = yaml.safe_load(parameters(port))
    site["ssh"] = yaml.safe_load(host.site_file.read_text())["ssh"]
    host.known_hosts.write_text(host.known_hosts.read_text().replace(*host.hosts.values(), "127.0.0.1"))
    host.site_file.write_text(yaml.safe_dump(site))
    return host.site_file


def prepare_restic(repository: Path, data: Path) -> Callable[[], Timing]:
    """Create a repository, and return the function that backs up to it."""
    password = repository.with_suffix(".password")
    password.write_text(secrets.token_hex())
    restic = ["restic", "--no-cache", "--repo", str(repository), "--password-file", str(password)]
    measure.execute(RESTIC, [*restic, "init", "--repository-version", "2"], {})
    return lambda: Timing.of(RESTIC, [*restic, "backup", str(data)])


def require_equal(store: Path, data: Path) -> None:
    """Raise BenchmarkError unless the last backup has the files of a directory."""
    backup = backups.saved(store)
    (entry,) = backup.names("data/")
    with subprocess.Popen(["tar", "-cf", "-", "-C", data, "."], stdout=subprocess.PIPE) as tar:
        assert tar.stdout
        present = TreeSummary.read(iter(tar.stdout.read1, b""), str(data))  # type: ignore[attr-defined]
    if TreeSummary.read(backup.chunks(entry), entry) != present:
        raise BenchmarkError("the backup differs from the directory")


def measured(megabytes: int, files: int, *, with_restic: bool) -> Sheet:
    """Return the table of both nights. Raises BenchmarkError."""
    marathon, chance, size = FakeMarathon(), random.Random(0), megabytes * 10**6 // files
    with fleet.start(1) as host, Loopback(marathon.reply) as server:
        data, site = host.directory / "data", write_site(host, server.port)
        volume = {"hostPath": str(data), "containerPath": "/data", "mode": "RW"}
        marathon.put({"id": "/wiki", "instances": 0, "container": {"docker": {"image": "a"}, "volumes": [volume]}})
        stores = {backups.ENCRYPTED: host.directory / "store", RESTIC: host.directory / "restic"}
        tools = {backups.ENCRYPTED: lambda: Timing.of_part(backups.ENCRYPTED, site, "data", stores[backups.ENCRYPTED])}
        if with_restic:
            tools[RESTIC] = prepare_restic(stores[RESTIC], data)
        for number in range(files):
            write_file(data, number, size, chance)
        rows = _run_night("first", tools, stores)
        for number in [*chance.sample(range(1, files), files // 100), files]:
            write_file(data, number, size, chance)
        (data / "0/0").unlink()
        rows += _run_night("second", tools, stores)
        require_equal(stores[backups.ENCRYPTED], data)
    columns = ("tool", "night", "seconds", "CPU", "peak MB", "MB added", "growth")
    return Sheet(f"App data: {megabytes:,} MB in {files:,} files", columns, rows)


def _run_night(
    night: str, tools: Mapping[str, Callable[[], Timing]], stores: Mapping[str, Path]
) -> list[tuple[str, ...]]:
    rows: list[tuple[str, ...]] = []
    for tool, back_up in tools.items():
        before, timing = stored(stores[tool]), back_up()
        added = stored(stores[tool]) - before
        growth = f"{added / before:.1%}" if night == "second" else ""
        times = f"{timing.wall:.1f}", f"{timing.cpu:.1f}", f"{timing.memory:.0f}"
        rows.append((tool, night, *times, f"{added / 1e6:,.1f}", growth))
    return rows


@click.command()
@click.option("--megabytes", type=click.IntRange(min=1), default=2000, show_default=True, help="The size of the data.")
@click.option(
    "--files",
    "counts",
    type=click.IntRange(min=100),
    multiple=True,
    default=(200, 100_000),
    show_default=True,
    help="The number of files; may be repeated.",
)
@click.option("--restic/--no-restic", default=True, help="Compare with restic 0.14 or later.")
@report.SAVE
def main(megabytes: int, counts: tuple[int, ...], restic: bool, save: bool) -> None:
    """Measure the time and the stored size of two backups of a directory."""
    if restic and not shutil.which("restic"):
        raise click.ClickException("install restic 0.14 or later")
    versions = {RESTIC: measure.execute(RESTIC, ["restic", "version"], {}).output.split()[1]} if restic else {}
    for files in counts:
        backups.publish(versions, [measured(megabytes, files, with_restic=restic)], save=save)


if __name__ == "__main__":
    main()
