"""All that passes the scheduler: a job for one site, and its answer. Both are JSON, without parameters or secrets."""

from __future__ import annotations

from pathlib import Path

import msgspec

from runbook.fleet.order import FleetOrder, FleetSite
from runbook.fleet.results import SiteResult


class SiteJob(msgspec.Struct, frozen=True, kw_only=True):
    """An order for one site. However often it is carried out, it begins at most one attempt of one record.

    run: the name of the fleet run. number: counts the jobs of this site in that run, from 1.
    station: the only one that may carry it out, because only that one can tell what earlier jobs did.
    record: the name of the site's record in this run, which exists if an earlier job began it.
    begun: whether that record has come home before. Then the site is not begun again, even if the record is gone.
    resumes: the outcomes after which that record is continued.
    store: the URL to which the record is sent; empty if the command reads it in place.
    """

    run: str
    number: int
    station: str
    order: FleetOrder
    site: FleetSite
    record: str = ""
    begun: bool = False
    resumes: tuple[str, ...] = ()
    store: str = ""


class SiteAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a worker reports. The outcome of a site with a record is not among it: that is read from the record.

    begun: whether the record exists. sha256: of its `record.json`, once it is closed and sent.
    error: why the job was refused, or the record cannot be sent.
    worsened: the parts of the cluster that work worse than before the change.
    result: the answer to a question.
    """

    begun: bool = False
    sha256: str = ""
    error: str = ""
    worsened: tuple[str, ...] = ()
    result: SiteResult | None = None


def records_of(site: str, outputs: Path) -> Path:
    """Return the directory with the records of a site, on a worker or at home. Each site has a chain of its own."""
    return outputs / "sites" / site
