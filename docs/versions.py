"""The text of docs/reference/versions.md, from the table of versions. `python -m docs.reference` writes it."""

from collections.abc import Iterable, Sequence
from pathlib import Path

from runbook.services.versions.routes import STATIONS, STORAGE_DRIVERS
from runbook.services.versions.table import CGROUP_V2, CONFLICTS, SUPPORTED, dotted

PAGE = Path(__file__).parent / "reference" / "versions.md"

_TEXT = """\
<!-- Written by `python -m docs.reference` from runbook/services/versions/. -->

# Supported versions

The table lists the versions that the runbook supports. [Upgrade](../how-to/upgrade.md) explains how to change a
version, and [how versions are checked](../how-to/upgrade.md#how-versions-are-checked).

{supported}

*Ran for real* means that the runbook was tested with the release named under details. *Source read* means that the
runbook's code was only compared with the program's source code and documentation.

## Combinations that are refused

{conflicts}

A slave is also refused if {cgroup.cause}: {cgroup.hint}.

## Versions that an upgrade cannot skip

{stations}

## Storage drivers of Docker

The table lists the Docker versions that can keep using the data of each storage driver. The runbook
[refuses a Docker version](../how-to/upgrade.md#storage-drivers) that cannot use the host's storage.

{drivers}
"""


def _table(columns: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in (columns, ["---"] * len(columns), *rows))


def page() -> str:
    """Return the text of the page."""
    supported = ((row.component, row.span, row.proof, row.basis) for row in SUPPORTED)
    conflicts = (
        (f"{row.component} {row.span}", f"{row.other} {row.other_span}", row.cause, row.source) for row in CONFLICTS
    )
    stations = ((f"{name} {dotted(line)}", why) for name, lines in STATIONS.items() for line, why in lines.items())
    return _TEXT.format(
        supported=_table(("component", "versions", "proof", "details"), supported),
        conflicts=_table(("version", "with", "cause", "source"), conflicts),
        cgroup=CGROUP_V2,
        stations=_table(("version", "cause"), stations),
        drivers=_table(("driver", "Docker"), STORAGE_DRIVERS.items()),
    )
