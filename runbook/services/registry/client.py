"""Client for Docker's HTTP API V2, as distribution 2.0 to 2.8 and 3 implement it.

Content is verified: a manifest or blob that does not have the requested digest raises DigestMismatch. The client always
accepts indexes. Otherwise a registry would answer with the manifest of one platform instead of the index, and a
deletion by the digest in that answer would delete the wrong manifest.

Differences between versions:

- 2.3 compares each Accept line with the formats it supports, so `Endpoint` sends one line per format. If no line
  matches, 2.3 converts the manifest to schema 1, and 2.8 answers 404 (OCI) or sends the manifest for linux/amd64
  (lists).
- If a registry does not allow HEAD for manifests, the client gets the digest with GET.
- Before 2.8.1 a page of the catalog may have any size; later versions refuse more than a maximum, usually 1000. Only 3
  returns tags in pages.
- Repositories without tags stay in the catalog. Their list of tags is null, or the registry answers that the repository
  is unknown.

Source: 'Docker Registry HTTP API V2' and `registry/handlers` of distribution; recorded from 2.8.2.
"""

import hashlib
import threading
import time
from collections.abc import Callable, Container, Iterable, Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn, Protocol
from urllib.parse import urlencode, urljoin, urlsplit

from requests.utils import parse_header_links

from runbook._util.concurrency import run_concurrently
from runbook.errors import (
    AccessDenied,
    CertificateRefused,
    CredentialsRefused,
    DigestMismatch,
    MountRefused,
    NotFound,
    RegistryTooOld,
    RepositoryUnknown,
    RequestMalformed,
    ServiceError,
    UnexpectedAnswer,
)
from runbook.events import reported
from runbook.hosts.ssh import routes
from runbook.secrets import Secret
from runbook.services.common.http.client import SUCCESS, Answer, Endpoint, HttpClient, Query, Timeouts
from runbook.services.registry.auth import RegistryAuth
from runbook.services.registry.errors import registry_error
from runbook.services.registry.manifests import ACCEPT, ImageConfig, Manifest, manifest_digest
from runbook.services.registry.names import digest_name, is_digest, reference_name, repository_name, tag_name
from runbook.site import Site

CONNECTIONS = 8
"""Requests that `Registry.map` sends at once."""

PAGE = 1000
"""Repositories per page of the catalog: the maximum of 2.8.2. For each page a registry rereads all earlier ones."""


_TIMEOUTS = Timeouts(read=30.0, whole=120.0)
"""The last pages of a large catalog are slow: the registry reads its whole disk if nothing is cached yet."""

_ANSWERS_TO_OPTIONS = frozenset(range(200, 600)) - {401}  # 401 asks for the credentials
_GROWTH = 10  # the factor by which a full page of the catalog is enlarged
_CONFIG_SIZE = 8 << 20  # bytes; Docker accepts configurations of up to 4 MB
_CACHE_SIZE = 20_000  # manifests, and configurations


class ImageSource(Protocol):
    """The source of `Registry.copy`: another registry, or a backup."""

    def manifest(self, repository: str, reference: str) -> Manifest:
        """Return the manifest of a digest."""

    def blob(self, repository: str, digest: str) -> AbstractContextManager[Iterator[bytes]]:
        """Open a blob."""


class Registry(HttpClient):
    """Client for one registry. Thread-safe.

    `url` is `http://host:port` or `https://host:port`. `auth` is user and password, which are sent only if the registry
    asks for them. `ca` is the PEM file of the CA that must have signed the registry's certificate.
    """

    site: Site | None = None
    """The site whose registry this is, if the client comes from `of`."""

    def __init__(
        self,
        url: str,
        *,
        auth: tuple[str, Secret] | None = None,
        ca: Path | None = None,
        timeouts: Timeouts | None = None,
    ) -> None:
        if urlsplit(url).username is not None:
            raise ValueError("pass user and password as `auth`, not in the URL")
        if ca is not None and not ca.is_file():
            raise CertificateRefused(f"{ca}, the CA of {url}, is not a file", "put the certificate of the CA there")
        verify, timeouts = True if ca is None else str(ca), timeouts or _TIMEOUTS
        self._auth = RegistryAuth(url, auth, verify=verify, timeouts=timeouts)
        self.endpoint = Endpoint(url, name="registry", timeouts=timeouts, auth=self._auth, verify=verify)
        self._manifests = _Cache[Manifest]()
        self._configs = _Cache[ImageConfig]()

    @classmethod
    def of(cls, site: Site, *, timeouts: Timeouts | None = None) -> Registry:
        """Return a client for a site's registry, and activate its routes. Raises SecretError, CertificateRefused."""
        address = site.registry_address
        if address is None:
            raise ValueError("no host of the site has the role registry")
        routes.use(site)
        settings = site.registry
        if settings.security == "insecure" or settings.tls is None:
            registry = cls(f"http://{address}", timeouts=timeouts)
        else:
            auth = None
            if settings.user is not None and settings.password is not None:
                auth = settings.user, settings.password.resolve()
            registry = cls(f"https://{address}", auth=auth, ca=settings.tls.ca, timeouts=timeouts)
        registry.site = site
        return registry

    def __repr__(self) -> str:
        return f"Registry({self.endpoint.url!r})"

    def close(self) -> None:
        self.endpoint.close()

    @property
    def requires_login(self) -> bool:
        """Whether the registry has asked for credentials so far. If it has not, it accepts any password."""
        return self._auth.challenged

    def ping(self) -> None:
        """Check that the registry supports API V2 and accepts the credentials.

        Raises RegistryTooOld (version 1), CredentialsRefused, TlsMismatch, CertificateRefused, …
        """
        answer = self._request("GET", "/v2/")
        if "docker-distribution-api-version" not in answer.headers and not isinstance(answer.json_or_none(), dict):
            raise _not_a_registry(answer)

    def is_read_only(self) -> bool:
        """Return whether the registry reports that it allows no uploads. Nothing is written. Raises ServiceError.

        It answers OPTIONS with the methods of a path, and a read-only one has no POST for uploads
        (`blobUploadDispatcher`). The result is False if a proxy does not pass that request on.
        """
        try:
            answer = self._request("OPTIONS", "/v2/runbook/blobs/uploads/", expect=_ANSWERS_TO_OPTIONS)
        except CredentialsRefused, AccessDenied:  # a proxy may let anyone pull, and ask for a login for all else
            return False
        allowed = {method.strip() for method in answer.headers.get("allow", "").split(",")}
        return answer.status == 200 and "GET" in allowed and "POST" not in allowed

    # reading

    def catalog(self, size: int = PAGE, after: str | None = None) -> Iterator[list[str]]:
        """Yield the names of all repositories page by page. Each page is requested when it is needed.

        Repositories without tags are included. A page has `size` names, or fewer if the registry does not allow that
        many. With `after`, the first page begins after this name.
        """
        start: Query = {} if after is None else {"last": after}
        try:
            first = self._request("GET", "/v2/_catalog", params={"n": size, **start})
        except RequestMalformed:  # `size` is larger than the registry's catalog.maxentries
            first = self._request("GET", "/v2/_catalog", params=start)
        for answer in self._follow_pages(first):
            yield _parse_names(answer, "repositories")

    def repositories(self, size: int = PAGE) -> Iterator[str]:
        """Yield the name of each repository in the catalog once. `inventory.py` finds those that it omits."""
        seen: set[str] = set()
        for names in self.growing_pages(size):
            yield from (name for name in names if name not in seen)
            seen.update(names)

    def growing_pages(self, size: int = PAGE) -> Iterator[list[str]]:
        """Yield pages of the catalog that may overlap, and together skip no name.

        2.3 walks `shop/api` before `shop-web`, but begins a page by the order of text, so its pages skip and repeat
        names. Therefore the first page is enlarged for as long as the registry allows it.
        """
        pages = self.catalog(size)
        names = next(pages)
        yield names
        while len(names) == size:
            larger = self.catalog(size * _GROWTH)
            names = next(larger)
            if len(names) <= size:
                break
            yield names
            pages, size = larger, size * _GROWTH
        yield from pages

    def tags(self, repository: str, *, missing_ok: bool = False) -> list[str]:
        """Return the tags of a repository, sorted.

        Raises RepositoryUnknown. With `missing_ok` the result is empty instead, because a repository may become unknown
        when its last tag is deleted.
        """
        try:
            first = self._request("GET", f"/v2/{repository_name(repository)}/tags/list")
        except RepositoryUnknown:
            if missing_ok:
                return []
            raise
        return sorted(tag for answer in self._follow_pages(first) for tag in _parse_names(answer, "tags"))

    def digest(self, repository: str, reference: str) -> str:
        """Return the digest that a tag refers to. Raises ManifestUnknown."""
        try:
            answer = self._request("HEAD", _manifest_path(repository, reference), headers={"Accept": ACCEPT})
        except ServiceError as error:
            if not isinstance(error.answer, Answer) or error.answer.status != 405:
                raise
            return self.manifest(repository, reference).digest
        digest = answer.headers.get("docker-content-digest", "")
        return digest if is_digest(digest) else self.manifest(repository, reference).digest

    def find_digest(self, repository: str, reference: str) -> str | None:
        """Return the digest that a tag refers to, or None if the tag (or digest) does not exist."""
        try:
            return self.digest(repository, reference)
        except NotFound:
            return None

    def manifest(self, repository: str, reference: str) -> Manifest:
        """Return the manifest of a tag or digest, verified. Raises ManifestUnknown and DigestMismatch."""
        answer = self._request("GET", _manifest_path(repository, reference), headers={"Accept": ACCEPT})
        media_type = answer.headers.get("content-type", "").partition(";")[0].strip()
        announced = answer.headers.get("docker-content-digest")
        try:
            manifest = Manifest.parse(repository, answer.body, media_type, "")
            digest = _verify_manifest(
                answer, manifest, [name for name in (reference, announced) if name and ":" in name]
            )
        except ValueError as error:
            raise UnexpectedAnswer(
                f"{answer.url} is not a valid manifest: {error}",
                "push the image again with Docker; another tool may have written it",
                answer=answer,
            ) from error
        return self._manifests.put(digest, replace(manifest, digest=digest))

    def cached_manifest(self, repository: str, digest: str) -> Manifest:
        """Return the manifest of a digest, from the cache if it was requested before.

        The content of a digest never changes, but the registry may have deleted it: use `digest` or `find_digest` to
        find out whether it still exists.
        """
        manifest = self._manifests.get(digest, lambda: self.manifest(repository, digest))
        return replace(manifest, repository=repository)

    def image_config(self, repository: str, manifest: Manifest) -> ImageConfig:
        """Return the configuration of an image, from the cache if it was requested before.

        For an index, this is the configuration of its image for linux/amd64, or else of the first one listed. Raises
        BlobUnknown if the registry has lost the configuration.
        """
        if manifest.is_index:
            if not manifest.manifests:
                return ImageConfig()
            listed = next(
                (item for item in manifest.manifests if item.platform == "linux/amd64"), manifest.manifests[0]
            )
            return self.image_config(repository, self.cached_manifest(repository, listed.digest))
        return self._configs.get(manifest.digest, lambda: self._read_config(repository, manifest))

    def tags_of(self, repository: str, digest: str) -> list[str]:
        """Return the tags that refer to a digest. Deleting the digest deletes all of them."""
        digest_name(digest)
        tags = self.tags(repository, missing_ok=True)
        digests = self.map(lambda tag: self.find_digest(repository, tag), tags)
        return [tag for tag, resolved in zip(tags, digests, strict=True) if resolved == digest]

    def indexes_of(self, repository: str, digest: str) -> list[str]:
        """Return the tags of the indexes that list a digest.

        If the digest is deleted, these indexes lack the image of one platform.
        """
        digest_name(digest)

        def is_listed(tag: str) -> bool:
            resolved = self.find_digest(repository, tag)
            manifests = self.cached_manifest(repository, resolved).manifests if resolved else ()
            return any(listed.digest == digest for listed in manifests)

        tags = self.tags(repository, missing_ok=True)
        return [tag for tag, listed in zip(tags, self.map(is_listed, tags), strict=True) if listed]

    @contextmanager
    def blob(self, repository: str, digest: str) -> Iterator[Iterator[bytes]]:
        """Open a layer or configuration, and yield an iterator over its bytes in pieces.

        The registry may redirect to another server. Raises BlobUnknown, and after the last piece DigestMismatch if the
        content does not have this digest.
        """
        path = _blob_path(repository, digest)
        with ExitStack() as stack:
            pieces = self._send_with_login(
                "GET", path, lambda: stack.enter_context(self.endpoint.download(path, elsewhere=True))
            )
            yield _verify_blob(pieces, digest, f"{self.endpoint.url}{path}")

    def has_blob(self, repository: str, digest: str) -> bool:
        """Return whether the registry reports a blob as present. Nothing is downloaded."""
        return self._blob_head(repository, digest) is not None

    def blob_size(self, repository: str, digest: str) -> int | None:
        """Return the bytes that the registry reports for a blob, perhaps from its cache; None if it reports none."""
        answer = self._blob_head(repository, digest)
        length = "" if answer is None else answer.headers.get("content-length", "")
        return int(length) if length.isdecimal() else None

    def _blob_head(self, repository: str, digest: str) -> Answer | None:
        """Return the answer to a HEAD request for a blob; None if the registry does not have it."""
        try:
            return self._request("HEAD", _blob_path(repository, digest))
        except NotFound:
            return None

    def map[Item, Result](self, function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
        """Return `function(item)` for each item, in order, running up to CONNECTIONS calls at once.

        If calls raise, the remaining calls are cancelled and the first error is raised.
        """
        return run_concurrently(function, items, workers=CONNECTIONS)

    # writing

    def delete(self, repository: str, digest: str) -> None:
        """Delete a manifest and all tags that refer to it (`tags_of`).

        Its layers remain until garbage is collected. Indexes that list the manifest remain too, but are incomplete
        (`indexes_of`). Raises ManifestUnknown, DeleteDisabled and RegistryReadOnly.
        """
        self._request("DELETE", _manifest_path(repository, digest_name(digest)), expect={202})

    def retag(self, repository: str, reference: str, tag: str, *, to: str | None = None) -> str:
        """Make `tag` refer to the manifest of `reference` (a tag or digest), and return the manifest's digest.

        The tag is created, or moved if it exists, in the repository `to` (default: the same repository). Blobs are
        mounted in the other repository, not copied. Raises MountRefused if the registry does not support that, and
        RegistryTooOld for a manifest of schema 1.
        """
        target = repository if to is None else repository_name(to)
        tag_name(tag)
        manifest = self.manifest(repository, reference)
        if manifest.is_schema1:
            raise RegistryTooOld(
                f"{repository}:{reference} cannot get another tag: its manifest has schema 1, which contains the name "
                "and the tag",
                "pull the image and push it again with Docker 1.10 or later",
            )
        if target != repository:
            self._mount_content(manifest, target)
        return self._put_manifest(manifest, target, tag)

    def copy(self, source: ImageSource, manifest: Manifest, reference: str, copied: dict[str, str]) -> None:
        """Copy a manifest and everything it references from another registry into the repository of the same name.

        `reference` is its tag or digest in this registry. Blobs are streamed through this machine; their digests are
        verified here and by this registry. `copied` maps each blob copied by earlier calls to a repository of this
        registry that has it; such blobs are mounted instead of copied again. All others are uploaded: the registry's
        cache also reports blobs that are gone. Raises DigestMismatch, BlobUnknown, RegistryReadOnly, …
        """
        repository = manifest.repository
        for listed in manifest.manifests:
            self.copy(source, source.manifest(repository, listed.digest), listed.digest, copied)
        for blob in manifest.blobs:
            if not blob.urls and copied.get(blob.digest) != repository:
                self._copy_blob(source, repository, blob.digest, copied.get(blob.digest))
                copied[blob.digest] = repository
        self._put_manifest(manifest, repository, reference)

    def _copy_blob(self, source: ImageSource, repository: str, digest: str, present_in: str | None) -> None:
        """Mount a blob in `repository` from the repository `present_in`, or else upload it from `source`."""
        mount = {"mount": digest, "from": present_in} if present_in else None
        started = self._request("POST", f"/v2/{repository}/blobs/uploads/", params=mount, expect={201, 202})
        if started.status == 202:
            path = self._local_path(started, started.headers.get("location", ""))
            with source.blob(repository, digest) as pieces:
                headers = {"Content-Type": "application/octet-stream"}
                data = reported(pieces, f"copy {repository}@{digest[:19]}")
                self._request("PUT", path, params={"digest": digest}, data=data, headers=headers, expect={201})

    def _mount_content(self, manifest: Manifest, target: str) -> None:
        """Make all content that a manifest refers to available in another repository."""
        for listed in manifest.manifests:
            member = self.cached_manifest(manifest.repository, listed.digest)
            self._mount_content(member, target)
            self._put_manifest(member, target, member.digest)
        for blob in {blob.digest: blob for blob in manifest.blobs if not blob.urls}.values():
            query = urlencode({"mount": blob.digest, "from": manifest.repository})
            answer = self._request("POST", f"/v2/{target}/blobs/uploads/?{query}", expect={201, 202})
            if answer.status == 202:
                raise MountRefused(
                    f"{answer.url}: the registry asks for an upload of {blob.digest} instead of mounting it"
                    f"{self._cancel_upload(answer)}",
                    f"check that {manifest.repository} still has the blob and may be read; "
                    f"otherwise pull the image, tag it for {target} and push it",
                    answer=answer,
                )

    def _cancel_upload(self, started: Answer) -> str:
        """Cancel the upload that the registry started instead of a mount.

        Return text to append to the error message if the upload cannot be cancelled, otherwise an empty string.
        """
        try:
            self._request("DELETE", self._local_path(started, started.headers.get("location", "")))
        except NotFound:
            return ""
        except ServiceError as error:  # requires the right to delete
            return f"; the started upload remains until the registry purges it ({error.message})"
        return ""

    def _put_manifest(self, manifest: Manifest, target: str, reference: str) -> str:
        """Upload a manifest to the repository `target` as `reference`. Return its digest. Raises DigestMismatch."""
        path = _manifest_path(target, reference)
        answer = self._request("PUT", path, data=manifest.raw, headers={"Content-Type": manifest.media_type})
        stored = answer.headers.get("docker-content-digest", manifest.digest)
        if stored != manifest.digest:
            raise DigestMismatch(
                f"{answer.url}: sent {manifest.digest}, the registry stored {stored}",
                "check the proxy in front of the registry",
                answer=answer,
            )
        return manifest.digest

    # requests

    def _request(self, method: str, path: str, *, expect: Container[int] = SUCCESS, **content: Any) -> Answer:
        return self._send_with_login(
            method, path, lambda: self.endpoint.request(method, path, expect=expect, **content)
        )

    def _send_with_login[Result](self, method: str, path: str, send: Callable[[], Result]) -> Result:
        """Send a request, and repeat it with credentials if the registry asks for them.

        Raises the specific errors of `registry_error`.
        """
        since = time.monotonic()
        try:
            return send()
        except ServiceError as error:
            refusal = error.answer
            if not isinstance(refusal, Answer) or refusal.status != 401:
                self._raise_specific_error(error, method, path)
        self._auth.authenticate(refusal, method, since)
        try:
            return send()
        except ServiceError as error:
            self._raise_specific_error(error, method, path)

    def _raise_specific_error(self, error: ServiceError, method: str, path: str) -> NoReturn:
        """Raise the specific exception for a failed request, or `error` itself if there is none."""
        if self._is_version_1(error):
            raise RegistryTooOld(
                f"{self.endpoint.url} supports only version 1 of the API (/v1/_ping answers, /v2/ does not)",
                "run registry:2.3.0 or later by its explicit tag; `latest` was version 1 until July 2016",
                answer=error.answer,
            ) from error
        specific = registry_error(error, self.endpoint.url, method, path, self._auth.user)
        if specific is error:
            raise error
        raise specific from error

    def _is_version_1(self, error: ServiceError) -> bool:
        """Return whether the registry has only API version 1. After a 404 without a code, this asks `/v1/_ping`."""
        answer = error.answer
        if not isinstance(answer, Answer) or answer.status != 404:
            return False
        if "docker-distribution-api-version" in answer.headers or answer.json_or_none():
            return False
        ping = self.endpoint.get("/v1/_ping", expect=range(100, 600))
        return ping.status == 200 and ping.json_or_none() is not None

    def _follow_pages(self, answer: Answer) -> Iterator[Answer]:
        """Yield an answer and all following pages, according to the Link header of each page."""
        visited: set[str] = set()
        while True:
            yield answer
            path = self._next_page(answer)
            if path is None:
                return
            if path in visited:
                raise UnexpectedAnswer(
                    f"{answer.url}: the links between the pages form a loop",
                    "check the proxy in front of the registry",
                    answer=answer,
                )
            visited.add(path)
            answer = self._request("GET", path)

    def _next_page(self, answer: Answer) -> str | None:
        """Return the path of the next page, with its query, or None after the last one."""
        links = parse_header_links(answer.headers.get("link", ""))
        following = next((link["url"] for link in links if link.get("rel") == "next"), None)
        return None if following is None else self._local_path(answer, following)

    def _local_path(self, answer: Answer, location: str) -> str:
        """Return the path and query of a link, relative to the URL of this registry.

        Raises UnexpectedAnswer if the link leads to another address.
        """
        base, target = urlsplit(self.endpoint.url), urlsplit(urljoin(answer.url, location))
        same = (target.scheme, target.netloc) == (base.scheme, base.netloc)
        if not same or not target.path.startswith(f"{base.path}/"):
            raise UnexpectedAnswer(
                f"{answer.url} links to another address: {location}",
                "configure the proxy in front of the registry to forward Host and X-Forwarded-Proto",
                answer=answer,
            )
        path = target.path.removeprefix(base.path)
        return f"{path}?{target.query}" if target.query else path

    def _read_config(self, repository: str, manifest: Manifest) -> ImageConfig:
        """Fetch and parse the configuration of an image. Raises UnexpectedAnswer if it is invalid or too large."""
        try:
            if manifest.config is None:
                return ImageConfig.of_schema1(manifest)
            content = bytearray()
            with self.blob(repository, manifest.config.digest) as pieces:
                for piece in pieces:
                    content += piece
                    if len(content) > _CONFIG_SIZE:
                        raise ValueError(f"it has more than {_CONFIG_SIZE} bytes")
            return ImageConfig.parse(bytes(content))
        except ValueError as error:
            raise UnexpectedAnswer(
                f"the configuration of {repository}@{manifest.digest} is invalid: {error}",
                "push the image again with Docker; another tool may have written it",
            ) from error


class _Cache[Result]:
    """Cache of content by digest. If it is full, the oldest entry is dropped.

    If several threads ask for a digest at once, its content is fetched only once.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._contents: dict[str, Future[Result]] = {}

    def put(self, digest: str, content: Result) -> Result:
        """Store content that was fetched without `get`, and return it."""
        with self._lock:
            self._add_entry(digest).set_result(content)
        return content

    def get(self, digest: str, fetch: Callable[[], Result]) -> Result:
        """Return the content of a digest. If it is not stored, call `fetch` and store the result, but no error."""
        with self._lock:
            stored = self._contents.get(digest)
            future = stored or self._add_entry(digest)
        if stored is None:
            try:
                future.set_result(fetch())
            except BaseException as error:
                with self._lock:
                    self._contents.pop(digest, None)
                future.set_exception(error)
                raise
        return future.result()

    def _add_entry(self, digest: str) -> Future[Result]:
        """Store and return an unfinished future for `digest`. If the cache is full, drop its oldest entry first."""
        if len(self._contents) >= _CACHE_SIZE:
            del self._contents[next(iter(self._contents))]
        future = self._contents[digest] = Future()
        return future


def _manifest_path(repository: str, reference: str) -> str:
    return f"/v2/{repository_name(repository)}/manifests/{reference_name(reference)}"


def _blob_path(repository: str, digest: str) -> str:
    return f"/v2/{repository_name(repository)}/blobs/{digest_name(digest)}"


def _parse_names(answer: Answer, key: str) -> list[str]:
    """Return the list of names under `key` in an answer; an empty list if it is null or missing."""
    content = answer.json()
    names = (content.get(key) or []) if isinstance(content, dict) else None
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise _not_a_registry(answer)
    return names


def _verify_manifest(answer: Answer, manifest: Manifest, expected: list[str]) -> str:
    """Return the digest of a manifest.

    Raises DigestMismatch if the manifest does not have all `expected` digests, and ValueError if it is malformed.
    """
    for digest in expected:
        algorithm = digest_name(digest).partition(":")[0]
        actual = manifest_digest(answer.body, manifest.media_type, algorithm)
        if actual != digest:
            raise DigestMismatch(
                f"{answer.url}: the manifest has the digest {actual}, expected {digest}",
                "the registry's storage or a proxy damages content: check the registry's disk, then push the image "
                "again",
                answer=answer,
            )
    return expected[0] if expected else manifest_digest(answer.body, manifest.media_type)


def _verify_blob(pieces: Iterator[bytes], digest: str, url: str) -> Iterator[bytes]:
    """Yield the pieces of a blob. After the last one, raise DigestMismatch if they do not have this digest."""
    algorithm, _, expected = digest.partition(":")
    actual = hashlib.new(algorithm)
    for piece in pieces:
        actual.update(piece)
        yield piece
    if actual.hexdigest() != expected:
        raise DigestMismatch(
            f"{url}: the content has the digest {algorithm}:{actual.hexdigest()}, expected {digest}",
            "the registry's storage or a proxy damages content: check the registry's disk, then push the image again",
        )


def _not_a_registry(answer: Answer) -> UnexpectedAnswer:
    return UnexpectedAnswer(
        f"{answer.url} is not a registry: {answer.status} {answer.excerpt()}",
        "check the address and the port of the registry",
        answer=answer,
    )
