"""The transfer of records, through a directory or an object store that the workers and the command can reach.

    runs/RUN                      written by the command; a worker that does not see it has another store
    sites/SITE/RECORD.N.tar       a closed record after its attempt N; never changed

The store is not trusted. A record is verified before it is moved into outputs/, and its digest comes by the scheduler,
or from the record after it.
"""

import io
import posixpath
import re
import secrets
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import IO

import fsspec

from runbook._util.ownership import give_to_owner, make_private_directory
from runbook._util.paths import is_present
from runbook.errors import RecordError, install_hint
from runbook.fleet.order import refusal
from runbook.records import attempts, files, journal, record, verification, viewing
from runbook.records.statement import PROVENANCE
from runbook.secrets import mask

SIGNED = "signed-attempts"
"""The directory, beside the records of a site, of earlier attempts that were signed on this machine."""
ARRIVING = ".arriving-"
"""Prefix of the directories in which records wait for their verification."""
_ARCHIVE = re.compile(rf"({record.NAME.pattern})\.(\d+)\.tar")


class RecordStore:
    """A store by its URL in fsspec's notation: a path, or `s3://BUCKET/PREFIX`.

    Raises ParameterError for a URL that cannot be used. Its methods raise RecordError.
    """

    def __init__(self, url: str) -> None:
        if re.search(r"://.*[@?]", url):  # the URL is recorded, and passes the scheduler. A key may contain `/`.
            hint = "put credentials into the environment or fsspec's configuration, here and on the workers"
            raise refusal("--store", "the URL has a login or a query, which would be exposed in the record", hint)
        self.url = url
        try:
            self._files, self._root = fsspec.core.url_to_fs(url, use_listings_cache=False)
        except ImportError as error:
            hint = install_hint("s3fs") if url.startswith("s3") else "install the package that it needs"
            raise refusal("--store", f"{url} needs a package that is not installed: {error}", hint) from None
        except ValueError as error:
            raise refusal("--store", str(error), "name a directory, or s3://BUCKET/PREFIX") from None

    def announce(self, run: str) -> None:
        """Write the file `runs/RUN` to the store, so that workers can check that they see the same store."""
        with self._translate_errors(), self._write_atomically(f"runs/{run}") as file:
            file.write(b"%s\n" % run.encode())

    def require(self, run: str) -> None:
        """Raise RecordError unless the store has the file that `announce` wrote for this run."""
        with self._translate_errors():
            if not self._files.exists(self._build_path(f"runs/{run}")):
                hint = "on the worker, mount the directory of --store at the same path; for S3, correct its credentials"
                raise RecordError(f"the worker does not see the same store at {self.url}", hint)

    def send(self, directory: Path) -> None:
        """Send the closed records in a site's directory that the store lacks: each has the hash of the one before."""
        with self._translate_errors():
            stored = self._list_stored_attempts(directory.name)
            for place in filter(record.is_closed, record.all_of(directory)):
                if (attempt := _count_attempts(place)) > stored.get(place.name, 0):
                    with self._write_atomically(f"sites/{directory.name}/{place.name}.{attempt}.tar") as file:
                        _pack_record(place, file)

    def fetch(self, directory: Path, name: str, sha256: str) -> list[str]:
        """Fetch the record `name` with this digest into a site's directory, and those that its chain there lacks.

        Returns an error message for each earlier record that did not arrive; these do not affect `name`.
        """
        with self._translate_errors():
            stored = self._list_stored_attempts(directory.name)
            if name not in stored:
                raise RecordError(f"{self.url} lacks the record {name}")
            oldest = min([name, *(place.name for place in record.all_of(directory))])  # older ones were pruned
            self._download_record(directory / name, stored[name], sha256)
            lacking = {
                other for other in stored if other >= oldest and _count_attempts(directory / other) < stored[other]
            }
        tried: set[tuple[str, str]] = set()
        problems: dict[str, str] = {}
        while lacking and (links := _find_chain_links(directory, lacking) - tried):
            tried |= links
            for other, digest in sorted(links):  # a resumed record has a link for each attempt
                try:
                    with self._translate_errors():
                        self._download_record(directory / other, stored[other], digest)
                except RecordError as error:
                    problems[other] = error.message
                else:
                    lacking.discard(other)
        return [text for other, text in problems.items() if other in lacking]

    def _download_record(self, target: Path, attempt: int, sha256: str) -> None:
        """Download and verify a record, and move it to `target`, where it replaces an earlier attempt.

        Raises RecordError if `target` exists and its journal is not the beginning of the downloaded one.
        """
        make_private_directory(target.parent, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=ARRIVING, dir=target.parent) as staging:
            arrived = Path(staging, target.name)
            with self._files.open(self._build_path(f"sites/{target.parent.name}/{target.name}.{attempt}.tar")) as file:
                _unpack_record(file, arrived)
            require_intact(arrived, sha256)
            if is_present(target):
                mine, theirs = (files.read(place / journal.NAME) for place in (target, arrived))
                if mine == theirs:
                    require_intact(target, sha256)
                    return
                if not theirs.startswith(mine):
                    raise RecordError(
                        f"{target} differs from the worker's record, and was not overwritten",
                        "move this local record out of its directory, then resume the run",
                    )
                target.rename(_choose_place_for_earlier(target, arrived))
            arrived.rename(target)
            give_to_owner(target)
            files.sync_directory(target.parent)

    def _list_stored_attempts(self, site: str) -> dict[str, int]:
        """Return the last stored attempt of each record of a site."""
        try:
            paths = self._files.ls(self._build_path(f"sites/{site}"), detail=False)
        except FileNotFoundError:
            return {}
        matches = filter(None, (_ARCHIVE.fullmatch(posixpath.basename(path)) for path in paths))
        return dict(sorted((match[1], int(match[2])) for match in matches))

    def _build_path(self, name: str) -> str:
        return f"{self._root.rstrip('/')}/{name}"

    @contextmanager
    def _write_atomically(self, name: str) -> Iterator[IO[bytes]]:
        """Yield a file that gets its name only when it is complete."""
        path = self._build_path(name)
        unfinished = posixpath.join(posixpath.dirname(path), f"{files.TEMPORARY}{secrets.token_hex(8)}")
        if "file" in self._files.protocol:
            make_private_directory(Path(path).parent, exist_ok=True)
        elif not self._files.async_impl:  # an object store has no directories, and would get a new bucket
            self._files.makedirs(posixpath.dirname(path), exist_ok=True)
        with self._files.open(unfinished, "wb") as file:
            yield file
        self._files.mv(unfinished, path)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Raise any error of the `with` block as a RecordError with the store's URL, and secrets masked."""
        try:
            yield
        except RecordError:
            raise
        except Exception as error:  # each backend of fsspec has errors of its own
            message = mask(f"{self.url}: {type(error).__name__}: {error}")
            raise RecordError(message, "check the store, its free space and its credentials") from error


def require_intact(directory: Path, sha256: str) -> None:
    """Raise RecordError unless a record is closed and intact, and its `record.json` has this digest."""
    verified = verification.verify(directory, chain={})
    if not (verified.ok and verified.closed):
        problem = next(iter((*map(str, verified.faults), *verified.unverified)), "")
        raise RecordError(f"the record {directory.name} is {verified.verdict}: {problem}".removesuffix(": "))
    if sha256 != files.digest(directory / record.RECORD):
        raise RecordError(
            f"the record {directory.name} has another SHA-256 than the worker reported when it closed the record"
        )


def _choose_place_for_earlier(mine: Path, arrived: Path) -> Path:
    """Return where a record goes that a later attempt replaces: beside `arrived`, to be deleted, or to `SIGNED`.

    The later attempt contains all of it but the signatures that were added here, and its hashes do not allow those.
    """
    attempt = len(attempts.directories(mine)) + 1
    if files.read(mine / PROVENANCE) == files.read(attempts.place(arrived, PROVENANCE, attempt)):
        return arrived.with_name("earlier")
    kept = mine.parent / SIGNED / str(attempt)
    make_private_directory(kept, exist_ok=True)
    return kept / mine.name


def _find_chain_links(directory: Path, names: set[str]) -> set[tuple[str, str]]:
    """Return each name and digest with which a record in a site's directory refers to one of these before it."""
    links = filter(None, verification.chain_in(directory).values())
    return {(link["record"], link["sha256"]) for link in links if link["record"] in names}


def _count_attempts(directory: Path) -> int:
    """Return the number of a record's last attempt; 0 if it does not exist."""
    return len(attempts.directories(directory)) + directory.exists()


def _pack_record(directory: Path, file: IO[bytes]) -> None:
    """Write a record's files to a tar archive as they were sealed, even a notebook that Jupyter has saved since."""
    verified = verification.verify(directory, chain={})
    with tarfile.open(fileobj=file, mode="w|") as archive:
        for name in verified.list_files():
            if content := verified.viewed.get(directory / name):
                member = archive.gettarinfo(directory / name, name)
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
            else:
                archive.add(directory / name, name, recursive=False)


def _unpack_record(file: IO[bytes], directory: Path) -> None:
    """Write the regular files of an archive below `directory`, and sync them. Anything else is refused."""
    make_private_directory(directory)
    with tarfile.open(fileobj=file, mode="r|") as archive:
        for member in archive:
            name = PurePosixPath(member.name)
            is_inside = not name.is_absolute() and ".." not in name.parts
            if not (is_inside and member.isreg() and member.size <= files.LARGEST_HASHED):
                raise RecordError(f"the archive of {directory.name} contains the unexpected file {member.name!r}")
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            content = archive.extractfile(member)
            assert content is not None
            with (directory / name).open("xb") as target:
                shutil.copyfileobj(content, target)
                files.sync_file(target)
    viewing.protect_notebooks(directory)
