"""The tags that the soak pushes to the lab's registry, and reads there, by the registry's own protocol."""

import gzip
import hashlib
import json
import uuid
from collections.abc import Iterable
from urllib.parse import urljoin

import requests

from .schedule import REPOSITORY, TAGS

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_EMPTY_TAR = bytes(1024)
_TIMEOUT = 30.0


class Registry:
    """The registry at `address`. `ports`: those that it may have, since a rollout may or may not have changed it."""

    def __init__(self, address: str, ports: Iterable[int]) -> None:
        self._address, self.ports = address, set(ports)

    def tags(self) -> dict[str, str] | None:
        """Return the digest of each of the soak's tags that exists, by REPOSITORY:TAG; None if there is no answer."""
        try:
            base = self._base()
            answers = {tag: _send("GET", f"{base}/manifests/{tag}", allowed=404) for tag in TAGS}
        except requests.RequestException:
            return None
        return {f"{REPOSITORY}:{tag}": _digest(answer.content) for tag, answer in answers.items() if answer.ok}

    def push(self, tag: str) -> None:
        """Give a tag an image that has not existed before. Raises requests.RequestException."""
        base = self._base()

        def upload(kind: str, content: bytes) -> dict[str, object]:
            location = urljoin(base, _send("POST", f"{base}/blobs/uploads/").headers["Location"])
            _send("PUT", f"{location}{'&' if '?' in location else '?'}digest={_digest(content)}", content)
            return {"mediaType": f"application/vnd.docker.{kind}", "size": len(content), "digest": _digest(content)}

        config = {"architecture": "amd64", "os": "linux", "created": "2016-01-01T00:00:00Z", "author": uuid.uuid4().hex}
        config |= {"rootfs": {"type": "layers", "diff_ids": [_digest(_EMPTY_TAR)]}, "history": [{}]}
        manifest = {
            "schemaVersion": 2,
            "mediaType": _MANIFEST,
            "config": upload("container.image.v1+json", json.dumps(config).encode()),
            "layers": [upload("image.rootfs.diff.tar.gzip", gzip.compress(_EMPTY_TAR, mtime=0))],
        }
        _send("PUT", f"{base}/manifests/{tag}", json.dumps(manifest).encode(), _MANIFEST)

    def clear(self) -> None:
        """Remove the soak's tags, if the registry answers."""
        for digest in set((self.tags() or {}).values()):
            _send("DELETE", f"{self._base()}/manifests/{digest}")

    def _base(self) -> str:
        for port in sorted(self.ports):
            try:
                _send("GET", f"http://{self._address}:{port}/v2/")
            except requests.RequestException:
                continue
            return f"http://{self._address}:{port}/v2/{REPOSITORY}"
        raise requests.ConnectionError(f"no registry answers at {self._address}")


def _send(
    method: str, url: str, body: bytes = b"", kind: str = "application/octet-stream", allowed: int = 0
) -> requests.Response:
    with requests.Session() as session:
        session.trust_env = False  # no proxy
        headers = {"Accept": _MANIFEST, "Content-Type": kind}
        response = session.request(method, url, data=body, headers=headers, timeout=_TIMEOUT)
    if response.status_code != allowed:
        response.raise_for_status()
    return response


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"
