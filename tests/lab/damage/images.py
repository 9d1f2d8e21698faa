"""Images, judged by downloading every byte from a registry that has just started, and so has nothing in its cache."""

import hashlib
import json
import random
from typing import Any
from urllib.parse import urljoin

import requests

from tests.soak.cluster import REGISTRY_PORT
from tests.support.lab.asking import PATIENCE, wait_for

from .target import HOME, Target

FILES = "/opt/registry/docker/registry/v2"
REPOSITORY, TAGS = "damage/shop", "abcdef"
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _layer(name: str) -> bytes:
    """Return a content for a name. That of `a` exceeds the window of SSH, so its transfer can be interrupted."""
    return random.Random(name).randbytes(8 << 20 if name == "a" else 5000)


def _file(name: str) -> str:
    value = hashlib.sha256(_layer(name)).hexdigest()
    return f"{FILES}/blobs/sha256/{value[:2]}/{value}/data"


class Images(Target):
    def fill(self) -> None:
        for tag in TAGS:
            self._push(tag, tag)

    def remove(self) -> None:
        self.delete_directories()
        self.cluster.run(HOME, f"rm -rf {' '.join(_file(tag).removesuffix('/data') for tag in TAGS)}")
        self.restart()

    def read(self) -> dict[str, Any]:
        self.restart()
        listed = REPOSITORY in self._send("GET", "_catalog").json()["repositories"]
        return {"listed": listed, "left": self.is_repairing(), **{tag: self.pull(REPOSITORY, tag) for tag in TAGS}}

    def pull(self, repository: str, tag: str) -> list[str]:
        """Return the digests of what the registry sends for the manifest of an image and for its blobs."""
        answer = self._send("GET", f"{repository}/manifests/{tag}")
        blobs = [answer.json()["config"], *answer.json()["layers"]] if answer.ok else []
        answers = [answer, *(self._send("GET", f"{repository}/blobs/{blob['digest']}") for blob in blobs)]
        return [digest_of(answer.content) if answer.ok else "fails" for answer in answers]

    def restart(self) -> None:
        self.cluster.run(HOME, "docker restart -t 0 registry")
        wait_for(lambda: self.cluster.request("GET", self._url("")))

    def delete_directories(self) -> None:
        """The registry keeps running, and answers for the blobs from its cache."""
        self.cluster.run(HOME, f"rm -rf {FILES}/repositories/damage {_file('b').removesuffix('/data')}")

    def push_other_images(self) -> None:
        for tag in TAGS:
            self._push(tag, f"later {tag}")

    def overwrite_and_cut_blobs(self) -> None:
        self.cluster.run(HOME, f"printf oops | dd of={_file('a')} conv=notrunc && truncate -s 100 {_file('b')}")

    def is_repairing(self) -> bool:
        return self.exists(f"{FILES}/blobs/sha256/*/*/data.*")

    def has_some_tags(self) -> bool:
        manifests = {tag: self._send("GET", f"{REPOSITORY}/manifests/{tag}").text for tag in (TAGS[1], TAGS[-1])}
        return sum(digest_of(_layer(tag)) in text for tag, text in manifests.items()) == 1

    def _push(self, tag: str, name: str) -> None:
        def upload(kind: str, content: bytes) -> dict[str, object]:
            location = self._send("POST", f"{REPOSITORY}/blobs/uploads/").headers["Location"]
            self._send("PUT", f"{location}&digest={digest_of(content)}", content).raise_for_status()
            return {"mediaType": f"application/vnd.docker.{kind}", "size": len(content), "digest": digest_of(content)}

        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": upload("container.image.v1+json", json.dumps({"os": "linux", "author": name}).encode()),
            "layers": [upload("image.rootfs.diff.tar.gzip", _layer(name))],
        }
        self._send("PUT", f"{REPOSITORY}/manifests/{tag}", json.dumps(manifest).encode()).raise_for_status()

    def _url(self, path: str) -> str:
        return urljoin(f"http://{self.cluster.addresses[HOME]}:{REGISTRY_PORT}/v2/", path)

    def _send(self, method: str, path: str, body: bytes = b"") -> requests.Response:
        headers = {"Accept": MANIFEST, "Content-Type": MANIFEST if "manifests" in path else "application/octet-stream"}
        with requests.Session() as session:
            session.trust_env = False  # no proxy
            return session.request(method, self._url(path), data=body, headers=headers, timeout=PATIENCE)
