"""Time the full list of a registry: `python -m benchmarks.registry_catalog`.

A real registry (Debian's docker-registry 2.8.2) serves a generated storage tree of 10,000 repositories with two tags
each: directories and links, without images. Its catalog and the tags of all repositories are read

- by the client of the runbook: pages of 1000, and tags over eight connections;
- by plain `requests`: pages of the registry's default size (100), and tags one after another;
- by curl, which fetches the same URLs without parsing the responses: the cost of the registry itself.

The results must be equal. Each time is the best of three, since other load on the machine can only add to it. A page of
the registry console is measured as well: 100 repositories from the middle of the catalog. Plain `requests`, which
is slow, runs once.
"""

import json
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from urllib.parse import quote

import click
import requests

from benchmarks import report
from benchmarks.report import Sheet
from runbook.services.registry.client import CONNECTIONS, PAGE, Registry
from tests.support.programs.registry import program, running

ROUNDS = 3
COLUMNS = ("list", "client", "seconds", "÷ runbook")
TAGS = ("1.0", "latest")


def storage(directory: Path, count: int) -> list[str]:
    """Create the storage tree for `count` repositories; return their names in the order of the catalog."""
    names = [f"team{number % 100:02}/app{number:05}" for number in range(count)]
    link = "sha256:" + "0" * 64
    for name in names:
        repository = directory / "docker/registry/v2/repositories" / name
        (repository / "_layers").mkdir(parents=True)  # how 2.8.2 recognizes a repository
        for tag in TAGS:
            current = repository / "_manifests/tags" / tag / "current"
            current.mkdir(parents=True)
            (current / "link").write_text(link)
    return sorted(names)


def best(request: Callable[[], object], expected: object, rounds: int = ROUNDS) -> float:
    """Return the shortest time of `rounds` requests, in seconds; each must return `expected`."""
    seconds = []
    for _ in range(rounds):
        started = time.perf_counter()
        result = request()
        seconds.append(time.perf_counter() - started)
        assert result == expected, f"{request} returned an unexpected result"
    return min(seconds)


def plain_catalog(url: str) -> list[str]:
    """Read the catalog with requests, page by page."""
    names: list[str] = []
    link: str | None = "/v2/_catalog"
    with requests.Session() as session:
        while link:
            response = session.get(url + link, timeout=60)
            names += response.json()["repositories"]
            link = response.links.get("next", {}).get("url")
    return names


def plain_tags(url: str, names: Sequence[str]) -> list[list[str]]:
    """Read all tags with requests, one repository after another."""
    with requests.Session() as session:
        return [sorted(session.get(f"{url}/v2/{name}/tags/list", timeout=60).json()["tags"]) for name in names]


def by_curl(addresses: Sequence[str], *options: str) -> list[bytes]:
    """Fetch all addresses with one curl process; return the lines of its output."""
    with tempfile.NamedTemporaryFile("w", suffix=".conf") as config:
        config.writelines(f'url = "{address}"\n' for address in addresses)
        config.flush()
        done = subprocess.run(["curl", "-sS", *options, "-K", config.name], capture_output=True, check=True)
    return done.stdout.splitlines()


def curl_catalog(url: str, names: Sequence[str]) -> list[str]:
    """Read the catalog with curl, which needs the first name of each page in advance."""
    lasts = [""] + [f"&last={quote(name, safe='')}" for name in names[PAGE - 1 : -1 : PAGE]]
    pages = by_curl([f"{url}/v2/_catalog?n={PAGE}{last}" for last in lasts])
    return [name for page in pages for name in json.loads(page)["repositories"]]


def curl_tags(url: str, names: Sequence[str]) -> int:
    """Read all tags with curl over CONNECTIONS connections; return the number of responses."""
    options = ("--parallel", "--parallel-max", str(CONNECTIONS))
    return len(by_curl([f"{url}/v2/{name}/tags/list" for name in names], *options))


@click.command()
@click.argument("count", metavar="[REPOSITORIES]", type=click.IntRange(min=100), default=10_000)
@report.SAVE
def main(count: int, save: bool) -> None:
    """Measure how long it takes to list all repositories of a registry, and the tags of all of them."""
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        names = storage(directory / "data", count)
        tags = [sorted(TAGS)] * count
        with (
            running(program(directory / "program"), directory / "registry", data=directory / "data") as registry,
            Registry(registry.url) as client,
        ):
            url = registry.url
            measured = [
                ("catalog", "runbook", best(lambda: list(client.repositories()), names)),
                ("catalog", "requests, pages of 100", best(lambda: plain_catalog(url), names, rounds=1)),
                ("tags", "runbook", best(lambda: client.map(client.tags, names), tags)),
                ("tags", "requests, one after another", best(lambda: plain_tags(url, names), tags, rounds=1)),
            ]
            if shutil.which("curl"):
                measured += [
                    ("catalog", "curl, the same pages", best(lambda: curl_catalog(url, names), names)),
                    ("tags", f"curl, {CONNECTIONS} at once", best(lambda: curl_tags(url, names), count)),
                ]
            middle = count // 2
            page = names[middle + 1 :][:100]
            measured.append(("a page", "runbook", best(lambda: next(client.catalog(100, names[middle])), page)))
    own = {name: seconds for name, client_name, seconds in measured if client_name == "runbook"}
    rows = [
        (name, client_name, f"{seconds:.3f}", f"{seconds / own[name]:.2f}")
        for name, client_name, seconds in sorted(measured, key=lambda row: list(own).index(row[0]))
    ]
    sheet = Sheet(f"{count} repositories, {len(TAGS)} tags each", COLUMNS, rows, names=2)
    versions = {"registry": "2.8.2", "requests": requests.__version__}
    report.publish("registry-catalog", "The full list of a registry", versions, [sheet], save=save)


if __name__ == "__main__":
    main()
