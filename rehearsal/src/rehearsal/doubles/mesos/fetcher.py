"""The fetcher, for HTTP and without a cache. Source: `src/launcher/fetcher.cpp` of Mesos 0.28.0."""

import gzip
import json
import subprocess
import urllib.request
from pathlib import Path
from typing import TextIO
from urllib.error import HTTPError

from ..common.http import Json
from .glog import format_line

TAR = (".tar", ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz")


class FetchError(Exception):
    """A URI could not be fetched. Only the sandbox's stderr tells which, and why."""


def fetch(uris: list[Json], sandbox: Path, cache: str, user: str | None) -> None:
    """Download and unpack files, and give the sandbox to `user`. `cache` is only logged. Raises FetchError."""
    if not uris:
        return
    (sandbox / "stdout").touch()
    with (sandbox / "stderr").open("a", encoding="utf-8") as log:
        log.write(format_line("INFO", "fetcher.cpp:424", f"Fetcher Info: {_describe(uris, sandbox, cache, user)}"))
        for uri in uris:
            try:
                _download(uri, sandbox, log)
            except (OSError, subprocess.CalledProcessError) as error:
                cause = str(error)
                if isinstance(error, HTTPError):
                    cause = f"Error downloading resource, received HTTP return code {error.code}"
                log.write(f"Failed to fetch '{uri['value']}': {cause}\n")
                raise FetchError from error
        if user and subprocess.run(["chown", "-R", f"{user}:", sandbox], stderr=log, check=False).returncode:
            raise FetchError


def _describe(uris: list[Json], sandbox: Path, cache: str, user: str | None) -> str:
    """Return the FetcherInfo as Mesos writes JSON."""
    items = [{"action": "BYPASS_CACHE", "uri": {"extract": True} | uri} for uri in uris]
    info: Json = {"cache_directory": cache, "items": items, "sandbox_directory": str(sandbox)}
    if user:
        info |= {"cache_directory": f"{cache}/{user}", "user": user}
    return json.dumps(info, sort_keys=True, separators=(",", ":")).replace("/", r"\/")


def _download(uri: Json, sandbox: Path, log: TextIO) -> None:
    """Raises OSError or CalledProcessError."""
    url = uri["value"]
    # Tests deploy definitions with the addresses of examples, which must never be asked.
    if not url.startswith("http://127.0.0.1:"):
        raise OSError("the rehearsal double fetches only from http://127.0.0.1:PORT")
    file = sandbox / url.rpartition("/")[2]
    for line, message in (
        (379, f"Fetching URI '{url}'"),
        (250, "Fetching directly into the sandbox directory"),
        (187, f"Fetching URI '{url}'"),
        (134, f"Downloading resource from '{url}' to '{file}'"),
    ):
        log.write(format_line("INFO", f"fetcher.cpp:{line}", message))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with file.open("wb") as target, opener.open(url, timeout=60) as answer:  # the file stays after a failure
        target.write(answer.read())
    file.chmod(0o755 if uri.get("executable") else 0o644)
    if uri.get("extract", True) and not uri.get("executable"):
        _extract(file)


def _extract(file: Path) -> None:
    if file.name.endswith(TAR):
        subprocess.run(["tar", "-C", file.parent, "-xf", file], check=True)
    elif file.suffix == ".gz":
        file.with_suffix("").write_bytes(gzip.decompress(file.read_bytes()))
    elif file.suffix == ".zip":
        subprocess.run(["unzip", "-d", file.parent, file], check=True)
