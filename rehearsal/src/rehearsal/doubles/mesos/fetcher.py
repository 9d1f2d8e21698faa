"""The fetcher, for HTTP and without a cache. Source: `src/launcher/fetcher.cpp` of Mesos 0.28.0."""

import gzip
import subprocess
import urllib.request
from pathlib import Path

from ..common.http import Json

TAR = (".tar", ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz")


def fetch(uris: list[Json], sandbox: Path, user: str | None) -> None:
    """Download and unpack files, and give the sandbox to `user`. Raises OSError or CalledProcessError."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for uri in uris:
        # Tests deploy definitions with the addresses of examples, which must never be asked.
        if not uri["value"].startswith("http://127.0.0.1:"):
            raise OSError("the rehearsal double fetches only from http://127.0.0.1:PORT")
        file = sandbox / uri["value"].rpartition("/")[2]
        with opener.open(uri["value"], timeout=60) as answer:
            file.write_bytes(answer.read())
        file.chmod(0o755 if uri.get("executable") else 0o644)
        if uri.get("extract", True) and not uri.get("executable"):
            _extract(file)
    if uris and user:
        subprocess.run(["chown", "-R", f"{user}:", sandbox], check=True)


def _extract(file: Path) -> None:
    if file.name.endswith(TAR):
        subprocess.run(["tar", "-C", file.parent, "-xf", file], check=True)
    elif file.suffix == ".gz":
        file.with_suffix("").write_bytes(gzip.decompress(file.read_bytes()))
    elif file.suffix == ".zip":
        subprocess.run(["unzip", "-d", file.parent, file], check=True)
