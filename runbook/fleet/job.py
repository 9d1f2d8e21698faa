"""All that passes the scheduler: a job for one site, and its answer. Both are JSON, without parameters or secrets."""

from pathlib import Path

import msgspec

from runbook.fleet.order import FleetOrder, FleetSite
from runbook.fleet.results import SiteResult


class SiteJob(msgspec.Struct, frozen=True, kw_only=True):
    """An order for one site. However often it is carried out, it begins at most one attempt of one record.

    run: the name of the fleet run. number: counts the jobs of this site in that run, from 1.
    station: the only one that may carry it out, because only that one can tell what earlier jobs did.
    record: the name of the site's record if this job begins it. It is new for each job, because records sort by name.
    earlier: the names that earlier jobs had. If one of them began its record, no other record is begun.
    begun: whether a record was fetched before. Then the site is not begun again, even if the record is gone.
    resumes: the outcomes after which that record is continued.
    store: the URL to which the record is sent; empty if the command reads it in place.
    """

    run: str
    number: int
    station: str
    order: FleetOrder
    site: FleetSite
    record: str = ""
    earlier: tuple[str, ...] = ()
    begun: bool = False
    resumes: tuple[str, ...] = ()
    store: str = ""

    def record_in(self, outputs: Path) -> Path:
        """Return the directory of the record that an earlier job began, or else of the one that this job would."""
        directory = records_of(self.site.name, outputs)
        existing = (name for name in self.earlier if (directory / name).exists())
        return directory / next(existing, self.record)


class SiteAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What a worker reports. The outcome of a site with a record is not among it: that is read from the record.

    begun: False only if no job up to this one has begun the site, or ever will.
    record, sha256: the name of the record and the SHA-256 of its `record.json`, once it is closed and sent.
    error: why the job was refused, or the record cannot be sent.
    worsened: the parts of the cluster that work worse than before the change.
    result: the answer to a question.
    """

    begun: bool = False
    record: str = ""
    sha256: str = ""
    error: str = ""
    worsened: tuple[str, ...] = ()
    result: SiteResult | None = None


def records_of(site: str, outputs: Path) -> Path:
    """Return the directory with the records of a site, on any machine. Each site has a chain of its own."""
    return outputs / "sites" / site
