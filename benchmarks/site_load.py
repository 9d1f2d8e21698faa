"""Time the loading of a large site: `python -m benchmarks.site_load [HOSTS] [APPS]`.

`Site.load` parses, validates and checks the rules. It is compared with YAML libraries that only parse the same file.
Each time is CPU seconds, the best of three, without imports.
"""

import gc
import json
import tempfile
import time
from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path

import click
import yaml
from ruamel.yaml import YAML

from benchmarks import report
from benchmarks.report import Sheet
from runbook.site import Site
from runbook.site.limits import MOST_APPS, MOST_HOSTS

ROUNDS = 3
MASTERS = 3
REFERENCE = "ruamel.yaml, parsing only"

_MASTER = """\
  - name: node{number}
    address: {address}
    roles: [zookeeper, mesos_master, marathon]
"""
_SLAVE = """\
  - name: node{number}
    address: {address}
    roles: [mesos_slave, docker]
    slave:
      attributes: {{rack: r{rack}}}
"""


def parameters(hosts: int) -> str:
    """Return a parameter file with three masters; the other hosts are slaves in racks of 40."""
    entries = (
        (_MASTER if n < MASTERS else _SLAVE).format(number=n, address=f"127.77.{n // 250}.{n % 250 + 1}", rack=n // 40)
        for n in range(hosts)
    )
    return f"name: bench\nhosts:\n{''.join(entries)}"


def app(number: int) -> dict[str, object]:
    """Return a web service with a port, variables and a health check."""
    docker = {"image": f"shop/web:1.{number}", "network": "BRIDGE", "portMappings": [{"containerPort": 80}]}
    return {
        "id": f"/shop/web{number}",
        "cpus": 0.5,
        "mem": 256,
        "instances": 2,
        "container": {"type": "DOCKER", "docker": docker},
        "env": {"SHARD": f"s{number}", "LOG_LEVEL": "info"},
        "healthChecks": [{"protocol": "HTTP", "path": "/health", "intervalSeconds": 10}],
    }


def best(action: Callable[[], object]) -> float:
    """Return the fewest CPU seconds of ROUNDS runs."""
    seconds = []
    for _ in range(ROUNDS):
        gc.collect()
        started = time.process_time()
        action()
        seconds.append(time.process_time() - started)
    return min(seconds)


def compare(title: str, sites: dict[str, Path], text: str) -> Sheet:
    """Time the loading of `sites`, and the parsing of `text`, the YAML that has their content."""
    measured = {name: best(partial(Site.load, path)) for name, path in sites.items()}
    measured[REFERENCE] = best(lambda: YAML(typ="safe", pure=True).load(text))
    measured["PyYAML with libyaml, parsing only"] = best(lambda: yaml.load(text, yaml.CSafeLoader))
    rows = [(name, f"{seconds:.2f}", f"{seconds / measured[REFERENCE]:.2f}") for name, seconds in measured.items()]
    return Sheet(f"{title}, {len(text) / 1e3:,.0f} kB of YAML", ("action", "CPU seconds", "÷ ruamel.yaml"), rows)


@click.command()
@click.argument("hosts", type=click.IntRange(MASTERS, MOST_HOSTS), default=3_000)
@click.argument("apps", type=click.IntRange(1, MOST_APPS), default=1_000)
@report.SAVE
def main(hosts: int, apps: int, save: bool) -> None:
    """Measure how long it takes to load a site with many hosts, and one with many apps."""
    with tempfile.TemporaryDirectory(prefix="runbook-bench-") as directory:

        def written(name: str, content: str) -> Path:
            (path := Path(directory, name)).write_text(content)
            return path

        text = parameters(hosts)
        sites = {"Site.load": written("hosts.yml", text)}
        sheets = [compare(f"{hosts:,} hosts", sites, text)]

        definitions = [app(number) for number in range(apps)]
        contents = {"YAML": yaml.safe_dump(definitions), "JSON": json.dumps(definitions, indent=2)}
        sites = {}
        for kind, content in contents.items():
            site = f"{parameters(MASTERS)}app_files: [{written(f'apps.{kind.lower()}', content).name}]\n"
            sites[f"Site.load, apps in {kind}"] = written(f"with-{kind}.yml", site)
        sheets.append(compare(f"{apps:,} apps", sites, contents["YAML"]))
    versions = {name: version(name) for name in ("pydantic", "ruamel.yaml", "PyYAML")}
    report.publish("site-load", "Loading a large site", versions, sheets, save=save)


if __name__ == "__main__":
    main()
