"""Search over the repositories and tags of a registry.

The names of all repositories are read once, in the background, and searched in memory. The catalog does not contain
tags: a search for a tag requests the tags of each matching repository, and keeps them for later searches.
"""

import re
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from itertools import compress

from runbook.errors import RunbookError
from runbook.pages.workers import CancelToken, Throttle
from runbook.services.registry.client import Registry
from runbook.services.registry.names import image_reference, is_digest

BATCH = 64
"""Number of repositories whose tags are requested together. A cancelled search stops after the current batch."""
NAMES = 500_000
"""Maximum number of repositories that are searched."""
TAGS = 500_000
"""Maximum number of tags in memory."""
RESULTS = 10_000
"""Maximum number of tags in the result of a search."""
_DIGEST = re.compile(r"(?:sha256:)?[0-9a-f]{6,64}")


@dataclass(frozen=True)
class SearchResult:
    """A repository, with a tag or digest if the search contains one."""

    repository: str
    reference: str | None = None

    def __str__(self) -> str:
        return image_reference(self.repository, self.reference) if self.reference else self.repository


@dataclass(frozen=True)
class SearchQuery:
    """A search query: words to find in repository names, and optionally a partial tag or a digest.

    Written like references in Docker: `web shop`, `shop:1.2`, `shop@sha256:…`, optionally after the registry's address.
    The first digits of a digest are enough.
    """

    words: tuple[str, ...] = ()
    tag: str | None = None
    digest: str | None = None

    @classmethod
    def parse(cls, text: str, address: str = "") -> SearchQuery:
        """Parse the text of the search field. `address` is the address of the registry (`host:port`)."""
        text = text.strip()
        if address:
            text = text.removeprefix(f"{address}/")
        names, at, digest = text.partition("@")
        if at:
            return cls(tuple(names.lower().split()), digest=digest.strip().lower())
        names, colon, tag = text.partition(":")
        return cls(tuple(names.lower().split()), tag=tag.strip().lower() if colon else None)

    @classmethod
    def of_digest(cls, text: str) -> SearchQuery | None:
        """Return the search of all repositories for `text` as a digest; None if it does not look like one."""
        text = text.strip().lower()
        return cls(digest=text) if _DIGEST.fullmatch(text) else None

    @property
    def needs_tags(self) -> bool:
        """Whether the tags must be read. A repository answers for a whole digest, even if no tag has it."""
        if self.digest is None:
            return self.tag is not None
        return not (self.words and is_digest(self.digest))

    def rank(self, name: str) -> int | None:
        """Return how well a repository matches: 0 is best, None is no match."""
        if not all(word in name for word in self.words):
            return None
        text = " ".join(self.words)
        if name == text:
            return 0
        return 1 if name.startswith(text) or f"/{text}" in name else 2


@dataclass(frozen=True)
class CatalogState:
    """The names of the repositories that have been read so far, sorted.

    `read_at` is the time (UTC) when the catalog was last read completely. `truncated` states whether the registry has
    more than NAMES repositories.
    """

    names: tuple[str, ...] = ()
    reading: bool = False
    read_at: datetime | None = None
    error: RunbookError | None = None
    truncated: bool = False

    def search(self, query: SearchQuery) -> list[str]:
        """Return the repositories that match, the best first."""
        if not query.words:
            return list(self.names)
        ranks = {name: query.rank(name) for name in self.names}
        return [name for _, name in sorted((rank, name) for name, rank in ranks.items() if rank is not None)]


@dataclass
class CatalogIndex:
    """The catalog of a registry, and the tags that searches have read. Its methods run in background threads.

    `changed` is called whenever `state` was replaced.
    """

    registry: Registry
    changed: Callable[[], None]
    state: CatalogState = CatalogState()
    _tags: dict[str, tuple[str, ...]] = field(default_factory=dict)
    _tag_count: int = 0
    _added: set[str] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def read(self, token: CancelToken) -> None:
        """Forget the cached tags, and read the registry's catalog, or its error, into `state`. The names from an
        earlier reading stay in use until the new ones are complete.
        """
        self.forget_tags()
        self._added.clear()
        first_time = self.state.read_at is None
        self._publish_state(replace(self.state, reading=True, error=None))
        names: set[str] = set()
        try:
            for page in self.registry.growing_pages():
                token.check()
                names.update(page)
                if len(names) > NAMES:
                    break
                if first_time:
                    self._publish_state(CatalogState(tuple(sorted(names)), reading=True))
        except RunbookError as error:
            self._publish_state(replace(self.state, reading=False, error=error))
            return
        names |= self._added  # perhaps behind the page that was being read
        kept = tuple(sorted(names)[:NAMES])
        self._publish_state(CatalogState(kept, read_at=datetime.now(UTC), truncated=len(names) > NAMES))

    def add(self, repository: str) -> None:
        """Add a repository that was created after the catalog was read."""
        self._added.add(repository)
        if repository not in self.state.names:
            self._publish_state(replace(self.state, names=tuple(sorted((*self.state.names, repository)))))

    def forget_tags(self, repository: str | None = None) -> None:
        """Discard the cached tags of one repository (default: all repositories). The next tag search rereads them."""
        with self._lock:
            if repository is None:
                self._tags, self._tag_count = {}, 0
            else:
                self._tag_count -= len(self._tags.pop(repository, ()))

    def find_tags(
        self,
        repositories: Sequence[str],
        query: SearchQuery,
        token: CancelToken,
        progress: Callable[[list[SearchResult], int], None],
    ) -> list[SearchResult]:
        """Return the matching tags of these repositories, at most RESULTS.

        `progress` is called at most twice a second, with the results so far and the number of repositories searched.
        Raises Superseded if the search was cancelled, and the errors of the registry.
        """
        results: list[SearchResult] = []
        show_progress = Throttle(0.5)
        show_progress()
        for start in range(0, len(repositories), BATCH):
            token.check()
            if show_progress():
                progress(list(results), start)
            batch = repositories[start : start + BATCH]
            found = [
                SearchResult(repository, tag)
                for repository, tags in zip(batch, self.registry.map(self._read_tags, batch), strict=True)
                for tag in tags
                if (query.tag or "") in tag.lower()
            ]
            if digits := (query.digest or "").rpartition(":")[2]:
                found = list(compress(found, self.registry.map(partial(self._has_digest, digits, token), found)))
            results += found
            if len(results) > RESULTS:
                break
        return results[:RESULTS]

    def _has_digest(self, digits: str, token: CancelToken, result: SearchResult) -> bool:
        """Ask the registry whether the digest of a tag begins with `digits`."""
        token.check()
        digest = self.registry.find_digest(result.repository, result.reference or "") or ""
        return digest.partition(":")[2].startswith(digits)

    def _read_tags(self, repository: str) -> tuple[str, ...]:
        """Return a repository's tags from the cache, or read them and cache them if there is room."""
        if (known := self._tags.get(repository)) is not None:
            return known
        tags = newest_first(self.registry.tags(repository, missing_ok=True))
        with self._lock:
            if repository not in self._tags and self._tag_count + len(tags) <= TAGS:
                self._tags[repository] = tags
                self._tag_count += len(tags)
        return tags

    def _publish_state(self, state: CatalogState) -> None:
        self.state = state
        self.changed()


def newest_first(tags: Sequence[str]) -> tuple[str, ...]:
    """Sort tags by the numbers in them, the highest first (1.10 before 1.9). `latest` comes before all others."""

    def version(tag: str) -> tuple[bool, list[tuple[int, int, str]]]:
        parts = re.findall(r"\d+|\D+", tag)
        return tag == "latest", [(1, int(part), "") if part.isdigit() else (0, 0, part) for part in parts]

    return tuple(sorted(tags, key=version, reverse=True))
