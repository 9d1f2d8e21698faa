"""Client for the registry web UI: the repositories that it lists, as a browser shows them (2016 guide, 8.2).

The HTML of hyper/docker-registry-web differs between versions. In all versions a repository is a link whose text is the
repository's name, and whose path ends with that name, URL-encoded once or twice. Repositories without tags are not
listed. A page has 100 repositories, and from 0.1 on a link with `start=` leads to the next page. If the web UI cannot
reach its registry, early versions answer with status 500, later versions with an empty list and the reason.

Source: RepositoryController.groovy and views/repository/index.gsp of github.com/mkuchin/docker-registry-web.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from html.parser import HTMLParser
from urllib.parse import parse_qs, unquote, urljoin, urlsplit

from runbook.errors import NameInvalid
from runbook.services.common.http.client import Answer, Endpoint, Timeouts
from runbook.services.registry.names import repository_name
from runbook.site import HostParameters, Site

PAGES = 20
"""Pages to read at most. For each page the web UI requests the tags of all its repositories, which takes time."""

TIMEOUTS = Timeouts(read=60.0, whole=90.0)
"""The web UI sends nothing until it has requested the tags of all repositories on a page, one after the other."""


@dataclass(frozen=True)
class Listing:
    """The repositories that the web UI lists, in its order.

    `complete` is False if there were more pages than were read. `text` is the beginning of the first page, for
    messages.
    """

    repositories: tuple[str, ...]
    complete: bool = True
    text: str = ""


def web_ui(site: Site, host: HostParameters, timeouts: Timeouts = TIMEOUTS) -> Endpoint:
    """Return the endpoint of the web UI on a host."""
    url = f"http://{host.address}:{site.registry_web.port}"
    return Endpoint(url, name=f"registry web UI on {host.name}", timeouts=timeouts)


def read_listing(endpoint: Endpoint, pages: int = PAGES) -> Listing:
    """Return the repositories on the first `pages` pages of the web UI. Raises ServiceError if it does not answer."""
    path, text = "/", ""
    names: dict[str, None] = {}
    visited = {""}
    for _ in range(pages):
        answer = endpoint.get(path)
        text = text or answer.excerpt()
        links = list(_extract_links(answer))
        names |= dict.fromkeys(label for url, label in links if _is_repository(url, label))
        following = next((url for url, _ in links if _parse_start_parameter(url) not in visited), None)
        if following is None:
            return Listing(tuple(names), True, text)
        visited.add(_parse_start_parameter(following))
        parts = urlsplit(following)
        path = f"{parts.path}?{parts.query}"
    return Listing(tuple(names), False, text)


class _LinkParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.links: list[tuple[str, str]] = []
        self._open = False

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        if tag == "a" and (target := dict(attributes).get("href")) is not None:
            self.links.append((target, ""))
            self._open = True

    def handle_data(self, data: str) -> None:
        if self._open:
            target, text = self.links[-1]
            self.links[-1] = target, text + data

    def handle_endtag(self, tag: str) -> None:
        self._open = self._open and tag != "a"


def _extract_links(answer: Answer) -> Iterator[tuple[str, str]]:
    """Yield the URL and text of each link on a page that points to the same host."""
    parser = _LinkParser()
    parser.feed(answer.text)
    parser.close()
    for target, text in parser.links:
        url = urljoin(answer.url, target)
        if urlsplit(url)[:2] == urlsplit(answer.url)[:2]:
            yield url, text.strip()


def _is_repository(url: str, label: str) -> bool:
    """Return whether a link leads to the repository that its text names."""
    try:
        return unquote(unquote(urlsplit(url).path)).endswith(f"/{repository_name(label)}")
    except NameInvalid:
        return False


def _parse_start_parameter(url: str) -> str:
    """Return a link's `start` parameter, the name after which its page begins; empty if it is not a paging link."""
    return parse_qs(urlsplit(url).query).get("start", [""])[-1]
