"""Save one part of a backup in a process of its own: `python -m benchmarks.run_part SITE PART DIR [RECIPIENT]`.

It prints the seconds of the work, without the start of Python and the imports.
"""

import sys
import time
from pathlib import Path

from runbook.engine.hosts import Hosts
from runbook.operations.backup.parts import PARTS
from runbook.operations.backup.selection import BackupSelection
from runbook.site import Site
from runbook.store import Recipients, Store


def main(site_file: str, name: str, directory: str, *recipients: str) -> None:
    """Make a backup that has only this part."""
    site, (kind,) = Site.load(Path(site_file)), [kind for kind in PARTS if kind.name == name]
    started = time.perf_counter()
    with Hosts.of(site) as hosts, Store.create(Path(directory)).writer(site.name, Recipients.of(recipients)) as writer:
        writer.parts[name] = kind(hosts, BackupSelection()).save(writer)
        writer.finish()
    print(f"seconds={time.perf_counter() - started}")


if __name__ == "__main__":
    main(*sys.argv[1:])
