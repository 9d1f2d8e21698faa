"""Log the jobs of a site on its station. The log is kept apart from the records, which an operator may delete."""

from pathlib import Path

import msgspec

from runbook._util.decoding import from_json
from runbook._util.ownership import make_private_directory
from runbook.errors import RecordError
from runbook.fleet.job import SiteJob
from runbook.records import files


class JobLog(msgspec.Struct):
    """The file `outputs/sites/.jobs/SITE/RUN.json`. Use it only with the lock of the site.

    latest: the highest number of a job that has arrived. One that arrives later with a number up to this is outdated.
    record: the name of the record that a job of this run has created; empty if none has.
    """

    format: int = 1
    latest: int = 0
    record: str = ""

    @staticmethod
    def path(job: SiteJob, outputs: Path) -> Path:
        return outputs / "sites" / ".jobs" / job.site.name / f"{job.run}.json"

    @classmethod
    def read(cls, path: Path) -> JobLog:
        """Return the log in a file; an empty one if there is no file. Raises RecordError."""
        try:
            return from_json(files.read(path), cls)
        except FileNotFoundError:
            return cls()
        except (OSError, msgspec.DecodeError) as error:
            raise RecordError(
                f"{path}: cannot be read: {error}", "check the site with `runbook verify`, and start a new fleet run"
            ) from error

    def write(self, path: Path) -> None:
        """Replace the file, and sync it. Raises RecordError."""
        with files.writing(path):
            make_private_directory(path.parent, exist_ok=True)
            files.replace(path, msgspec.json.encode(self))
            for directory in path.parents[1:3]:
                files.sync_directory(directory)
