"""HTTP for all services of the cluster: Mesos, Marathon, the registry.

An `Endpoint` is the base URL of one service on one host. In addition to what the library requests offers, it has

- a time limit for the whole exchange: an answer that sends one byte per second never exceeds a read timeout;
- named errors with the service, the cause and a hint: `EndpointUnreachable`, `EndpointTimeout`, `ConnectionCut`,
  `NotReady` (503) and `UnexpectedAnswer`, which quotes the answer, be it JSON, text (Mesos) or HTML (Marathon's Jetty);
- redirects only to the same host and port, unless the caller allows others; credentials are never sent elsewhere;
- the route of its host, which may be SSH (`runbook.hosts.ssh.routes`);
- one `Accept` header line per media type: registry 2.3 compares whole lines;
- no credentials in messages and logs, no cookies, and no proxies, `.netrc` or certificates from the environment.

It never retries; checks do, up to their own deadline (`runbook.engine.checks`).
"""

import gc
import html
import http.client
import json
import re
import ssl
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, NoReturn, Self
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

import msgspec
import requests
import urllib3.exceptions
from requests.auth import AuthBase, HTTPBasicAuth
from requests.utils import DEFAULT_CA_BUNDLE_PATH, default_headers
from urllib3 import BaseHTTPResponse, HTTPHeaderDict

from runbook.errors import (
    ConnectionCut,
    EndpointTimeout,
    EndpointUnreachable,
    NotReady,
    ServiceError,
    TlsFailed,
    TunnelFailed,
    UnexpectedAnswer,
)
from runbook.hosts import trace
from runbook.hosts.executions import recording
from runbook.hosts.presence import cause_of
from runbook.hosts.ssh.routes import name_hosts
from runbook.secrets import mask
from runbook.services.common.http.routed_pools import RoutedPools, connected_at

Query = Mapping[str, str | int | list[str]]
"""Query parameters; a list repeats its parameter."""

SUCCESS = range(200, 300)
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_MAX_HOPS = 5
_EXCERPT = 300  # characters of an answer in a message
_NOT_CONNECTED = (urllib3.exceptions.NewConnectionError, urllib3.exceptions.ConnectTimeoutError)
_READING = ("GET", "HEAD", "OPTIONS")
_CHUNK = 1 << 20  # bytes per read
_KEPT = 10  # idle connections per host and port
_HEADERS = dict(default_headers())


@dataclass(frozen=True)
class Timeouts:
    """Limits in seconds: to `connect`, then for a pause within an answer (`read`), and for the `whole` exchange."""

    connect: float = 3.0
    read: float = 10.0
    whole: float = 60.0


@dataclass(frozen=True)
class Answer:
    """An HTTP response with its body. `url` is where it came from, after redirects and without credentials."""

    url: str
    status: int
    headers: Mapping[str, str]  # case-insensitive
    body: bytes = field(repr=False)

    @property
    def text(self) -> str:
        """The body in its declared charset, else in UTF-8. Invalid bytes are replaced."""
        # requests would assume ISO-8859-1 for text without a charset; these services write UTF-8
        declared = "charset" in self.headers.get("content-type", "").lower()
        charset = requests.utils.get_encoding_from_headers(self.headers) if declared else None
        try:
            return self.body.decode(charset or "utf-8", errors="replace")
        except LookupError:
            return self.body.decode("utf-8", errors="replace")

    def json(self) -> Any:
        """Return the parsed body. Raises `UnexpectedAnswer` if it is not JSON."""
        try:
            return _decode_json(self.body)
        except ValueError as error:
            raise UnexpectedAnswer(
                f"{self.url} answered {self.status} with something other than JSON: {self.excerpt()}",
                "check that the address and port belong to this service",
                answer=self,
            ) from error

    def json_or_none(self) -> Any:
        """Return the parsed body; None if it is not JSON."""
        try:
            return _decode_json(self.body)
        except ValueError:
            return None

    def excerpt(self) -> str:
        """Return the beginning of the body on one line, without HTML tags, for messages."""
        text = mask(self.text)
        if "html" in self.headers.get("content-type", "").lower() or re.match(r"\s*<(!doctype )?html", text, re.I):
            text = html.unescape(re.sub(r"(?is)<(script|style)\b.*?</\1\s*>|<[^>]*>", " ", text))
        line = " ".join("".join(char if char.isprintable() else " " for char in text).split())
        return f"{line[:_EXCERPT]}…" if len(line) > _EXCERPT else line or "(nothing)"


class HttpClient(ABC):
    """The base class of clients that keep connections open. A `with` block closes them at its end."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @abstractmethod
    def close(self) -> None:
        """Close the connections."""


def _build_private_ca_context() -> ssl.SSLContext:
    """Return a context that verifies chain, address and validity, but not the strict profile of RFC 5280.

    That profile, Python's default, demands extensions such as the authority key identifier. Certificates
    of a site's own CA often lack them, and Docker accepts those.
    """
    context = urllib3.util.create_urllib3_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


class Endpoint(HttpClient):
    """The base URL of one service, and the connections to it.

    `url`: `http://host:port`, optionally with a path; credentials in it are used for basic authentication.
    `name`: the name in messages, such as `mesos-master on node1`; default: the URL. `auth`: user and password,
    or an object that adds credentials to each request. `verify`: True, False, or the path of a CA certificate.
    `peers`: `host:port` of other instances of the service. A redirect to one of them keeps the credentials.
    """

    def __init__(
        self,
        url: str,
        *,
        name: str | None = None,
        timeouts: Timeouts | None = None,
        auth: tuple[str, str] | AuthBase | None = None,
        verify: bool | str = True,
        peers: Container[str] = (),
    ) -> None:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"not an http(s) URL: {redact_url(url)}")
        if auth is None and parts.username is not None:
            auth = (unquote(parts.username), unquote(parts.password or ""))
        self.url = redact_url(url).rstrip("/")
        self.name = name
        self.timeouts = timeouts or Timeouts()
        self._peers = peers
        self._auth = basic_auth(*auth) if isinstance(auth, tuple) else auth
        # For a small request, a `requests.Session` uses more CPU time than the exchange itself.
        self._pools = RoutedPools(
            maxsize=_KEPT,
            cert_reqs="CERT_REQUIRED" if verify else "CERT_NONE",
            ca_certs=DEFAULT_CA_BUNDLE_PATH if verify is True else verify or None,
            ssl_context=_build_private_ca_context() if isinstance(verify, str) else None,
        )
        self._responses: set[BaseHTTPResponse] = set()  # that are being read

    def __repr__(self) -> str:
        return f"Endpoint({self.url!r})"

    def close(self) -> None:
        """Close the connections. Answers that another thread is reading end at once."""
        for response in tuple(self._responses):
            with suppress(ValueError, RuntimeError, OSError):  # read to its end, closed or reset meanwhile
                response.shutdown()
        self._pools.clear()

    @property
    def address(self) -> str:
        """`host:port` of the base URL; the port is that of the scheme if the URL has none."""
        return _format_origin(urlsplit(self.url))

    def get(self, path: str, **options: Any) -> Answer:
        """Send a GET request; `options` are those of `request`."""
        return self.request("GET", path, **options)

    def request(
        self,
        method: str,
        path: str,
        *,
        params: Query | None = None,
        body: Any = None,
        data: bytes | Iterator[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
        expect: Container[int] = SUCCESS,
        elsewhere: bool = False,
    ) -> Answer:
        """Send a request for `path`, which begins with `/`, and return the complete answer.

        `body` is sent as JSON, `data` unchanged. An answer with a status in `expect` is returned, redirects included;
        other redirects are followed, to another host or port only with `elsewhere`. Raises `EndpointUnreachable`,
        `EndpointTimeout`, `ConnectionCut`, `NotReady` or `UnexpectedAnswer`.
        """
        deadline = time.monotonic() + self.timeouts.whole
        content = {"params": params, "json": body, "data": data, "headers": headers}
        with self._follow_redirects(
            method, path, deadline, None, expect=expect, elsewhere=elsewhere, **content
        ) as response:
            return self._read_answer(response, deadline)

    @contextmanager
    def stream(
        self,
        path: str,
        *,
        params: Query | None = None,
        headers: Mapping[str, str] | None = None,
        pause: float | None = None,
        elsewhere: bool = False,
    ) -> Iterator[Iterator[bytes]]:
        """Yield the lines of an answer as they arrive, without their line ends; the answer need not end.

        `pause`: longest silence in seconds (default: `timeouts.read`); the total is unlimited. Leaving the context
        closes the connection. Redirects and errors as in `request`.
        """
        deadline = time.monotonic() + self.timeouts.whole  # for redirects and errors
        options: dict[str, Any] = {"params": params, "headers": headers, "elsewhere": elsewhere}
        with self._follow_redirects("GET", path, deadline, pause, **options) as response:
            yield self._stream_lines(response, pause or self.timeouts.read)

    @contextmanager
    def download(self, path: str, *, elsewhere: bool = False) -> Iterator[Iterator[bytes]]:
        """Yield a large answer in chunks as they arrive.

        The total time is unlimited. Redirects and errors as in `request`.
        """
        deadline = time.monotonic() + self.timeouts.whole  # for redirects and errors
        with self._follow_redirects("GET", path, deadline, None, elsewhere=elsewhere) as response:
            yield self._stream_chunks(response, self.timeouts.read)

    @contextmanager
    def _follow_redirects(
        self,
        method: str,
        path: str,
        deadline: float,
        pause: float | None,
        *,
        expect: Container[int] = SUCCESS,
        elsewhere: bool,
        **content: Any,
    ) -> Iterator[BaseHTTPResponse]:
        """Send the request, and follow redirects until the status is expected. Yield the response, its body unread."""
        url: str = self.url + path
        for _ in range(_MAX_HOPS):
            with self._open_response(method, url, pause, **content) as response:
                if response.status in expect:
                    yield response
                    return
                answer = self._read_answer(response, deadline)
            url = self._find_redirect_target(answer, method, elsewhere)
            content["params"] = None  # the Location contains the query, or omits it deliberately
            if answer.status == 303:
                method, content = "GET", {"headers": content.get("headers")}
        raise UnexpectedAnswer(
            f"{self._describe_service(self.url + path)} redirects more than {_MAX_HOPS} times, "
            f"last to {redact_url(url)}",
            "look for two services that redirect to each other",
        )

    @contextmanager
    def _open_response(
        self, method: str, url: str, pause: float | None = None, **content: Any
    ) -> Iterator[BaseHTTPResponse]:
        """Send one request, recorded if it writes, and yield the unread response. Failures raise named errors."""
        auth = self._auth if self._may_send_credentials(urlsplit(url)) else None
        silence = pause or self.timeouts.read
        try:
            request = _prepare_request(method, url, auth, **content)
            execution = self._record_request(request, content.get("json"))
            try:
                response = self._send_request(request, silence)
            except _NOT_CONNECTED:
                if execution is not None:
                    execution.end_unrun("no connection")
                raise
            self._responses.add(response)
            try:
                if execution is not None:
                    execution.end(response.status)
                yield response
            finally:
                self._responses.discard(response)
                response.close()  # closes the connection as well, unless the answer was read to its end
                response.release_conn()
        except (requests.RequestException, urllib3.exceptions.HTTPError) as error:
            raise self._convert_error(error, url, silence) from error
        except TunnelFailed as error:
            raise type(error)(f"{self._describe_service(url)}: {error.message}", error.hint) from error

    def _record_request(self, request: requests.PreparedRequest, body: Any) -> recording.NewExecution | None:
        """Add a request to the run's record before it is sent, and return the entry; None if it only reads."""
        if request.method in _READING:
            return None
        has_data = body is None and request.body is not None
        line = f"{request.method} {redact_url(str(request.url))}"
        return recording.requesting(self.name or self.address, line, body, has_data=has_data)

    def _send_request(self, request: requests.PreparedRequest, silence: float) -> BaseHTTPResponse:
        """Send a request, and return the response when its headers have arrived."""
        url = str(request.url)
        parts = urlsplit(url)
        subject = f"{request.method} {parts.path}"
        with trace.span(_format_origin(parts), lambda: subject, f"an answer to {subject}") as span:
            response = self._pools.connection_from_url(url).urlopen(
                str(request.method),
                request.path_url,
                request.body,
                _split_accept_header(request.headers),
                retries=False,
                redirect=False,
                assert_same_host=False,
                timeout=urllib3.Timeout(connect=self.timeouts.connect, read=silence),
                preload_content=False,
            )
            span.status = f"HTTP {response.status}"
        response.url = url
        return response

    def _may_send_credentials(self, parts: SplitResult) -> bool:
        """Return whether a URL may get the credentials: one of this service, and no step down from HTTPS."""
        weaker = parts.scheme == "http" and self.url.startswith("https:")
        return not weaker and (_format_origin(parts) == self.address or _format_origin(parts) in self._peers)

    def _read_answer(self, response: BaseHTTPResponse, deadline: float) -> Answer:
        """Read the whole body, and return the answer. Raises EndpointTimeout after `deadline`."""
        # Opening the connection may include the login of a tunnel, which has its own time limit.
        deadline = max(deadline, connected_at(response) + self.timeouts.whole)
        chunks = []
        # read1 returns what has arrived, so that the deadline also applies to a slow trickle
        while chunk := response.read1(_CHUNK, decode_content=True):
            chunks.append(chunk)
            if time.monotonic() > deadline:
                raise EndpointTimeout(
                    f"{self._describe_service(str(response.url))}: the answer was not complete after "
                    f"{self.timeouts.whole:g} s",
                    "check the load of the host and of the network, then repeat this command",
                )
        return Answer(redact_url(str(response.url)), response.status, response.headers, b"".join(chunks))

    def _stream_lines(self, response: BaseHTTPResponse, silence: float) -> Iterator[bytes]:
        """Yield the lines of the body as they arrive, without line ends. `silence` is only for the error's text."""
        rest = b""
        for chunk in self._stream_chunks(response, silence):
            *lines, rest = (rest + chunk).split(b"\n")
            yield from (line.removesuffix(b"\r") for line in lines)
        if rest:
            yield rest

    def _stream_chunks(self, response: BaseHTTPResponse, silence: float) -> Iterator[bytes]:
        try:
            while chunk := response.read1(_CHUNK, decode_content=True):
                yield chunk
        except (requests.RequestException, urllib3.exceptions.HTTPError) as error:
            raise self._convert_error(error, str(response.url), silence) from error

    # redirects and errors

    def _find_redirect_target(self, answer: Answer, method: str, elsewhere: bool) -> str:
        """Return the URL that a redirect leads to. Raises for other answers, and for unsafe redirects."""
        if answer.status not in _REDIRECTS or "location" not in answer.headers:
            self._raise_for_status(answer, method)
        location = answer.headers["location"]
        message = f"{self._describe_service(answer.url)} redirects to {redact_url(location)}"
        try:
            target = urljoin(answer.url, location)  # `//host:port` keeps the scheme
            parts = urlsplit(target)
            origin = _format_origin(parts) if parts.scheme in ("http", "https") and parts.hostname else None
        except ValueError:  # an invalid port or bracket
            origin = None
        if origin is None:
            raise UnexpectedAnswer(
                message, "that target is not an HTTP address: check which service sends this redirect", answer=answer
            )
        if origin != self.address and not elsewhere:
            hint = "if the address belongs to the site, use it; otherwise check which service runs here"
            raise UnexpectedAnswer(message, hint, answer=answer)
        if answer.status in (301, 302) and method not in ("GET", "HEAD"):
            message += f" with {answer.status}, which does not define how to repeat a {method}"
            raise UnexpectedAnswer(message, "use the address of the redirect in the parameters", answer=answer)
        return target

    def _raise_for_status(self, answer: Answer, method: str) -> NoReturn:
        """Raise NotReady for the status 503, and UnexpectedAnswer for any other."""
        message = f"{self._describe_service(answer.url)} answered {answer.status} to {method}: {answer.excerpt()}"
        if answer.status == 503:
            hint = "it is starting, recovering or has no leader: wait, then read its log"
            raise NotReady(message, hint, answer=answer)
        raise UnexpectedAnswer(message, _choose_hint(answer), answer=answer)

    def _describe_service(self, url: str) -> str:
        """Return the service at `url` for messages: name and URL, or only the URL after a redirect elsewhere."""
        shown = redact_url(url)
        own = self.name is not None and _format_origin(urlsplit(url)) == self.address
        return f"{self.name} ({shown})" if own else shown

    def _convert_error(self, error: BaseException, url: str, silence: float) -> ServiceError:
        """Convert an exception from requests or urllib3 to a named error. They nest the cause in several ways."""
        causes = []
        cause: BaseException | None = error
        while cause is not None:
            causes.append(cause)
            cause = cause_of(cause)
        error_type, message, hint = next(
            (error_type, message, hint)
            for kinds, error_type, message, hint in _ERRORS
            if any(isinstance(cause, kinds) for cause in causes)
        )
        values = {"reason": _find_innermost_message(causes), "connect": self.timeouts.connect, "silence": silence}
        blamed = name_hosts(urlsplit(url).hostname or "")
        return error_type(f"{self._describe_service(url)}{message.format(**values)}", hint).blaming(*blamed)


_FAILURE = re.compile(r"(?:\S+: )?(?P<service>\S+) on (?P<host>\S+) \(https?://[^/]+:(?P<port>\d+)/\S*\)(?P<cause>.*)")


def join_failures(messages: Sequence[str]) -> str:
    """Join the messages of the instances of a service. If all failed alike, state the cause once."""
    matches = [match for message in messages if (match := _FAILURE.fullmatch(message))]
    failures = {match.group("service", "port", "cause") for match in matches}
    if len(messages) < 2 or len(matches) < len(messages) or len(failures) > 1:
        return "; ".join(messages)
    service, port, cause = failures.pop()
    return f"{service} on {', '.join(match['host'] for match in matches)} (port {port}){cause}"


_CUT = (
    ConnectionCut,
    ": the connection ended during the exchange: {reason}",
    "the process exited or restarted while it answered: check its log, then try again",
)
_ERRORS: tuple[tuple[tuple[type[BaseException], ...], type[ServiceError], str, str], ...] = (
    (
        (urllib3.exceptions.NewConnectionError,),  # before timeouts: to urllib3 it is also a connect timeout
        EndpointUnreachable,
        ": {reason}",
        "check that the service runs and listens on this address and port",
    ),
    (
        (urllib3.exceptions.ConnectTimeoutError,),
        EndpointTimeout,
        ": no connection within {connect:g} s",
        "check that the host is up and that no firewall drops packets to this port",
    ),
    (
        (urllib3.exceptions.TimeoutError,),
        EndpointTimeout,
        ": silent for {silence:g} s",
        "the process hangs or the host is overloaded: check its log and load",
    ),
    (
        (urllib3.exceptions.SSLError,),
        TlsFailed,
        ": TLS failed: {reason}",
        "check that the service uses TLS on this port and that its certificate is signed by the given CA",
    ),
    ((ConnectionError,), *_CUT),  # before BadStatusLine: a closed connection is both
    (
        (http.client.BadStatusLine,),
        UnexpectedAnswer,
        " does not speak HTTP: {reason}",
        "check that the port belongs to this service",
    ),
    (
        (requests.exceptions.InvalidURL, urllib3.exceptions.LocationValueError),
        UnexpectedAnswer,
        " is not a valid address: {reason}",
        "check which service redirects to it",
    ),
    (
        (urllib3.exceptions.DecodeError,),
        UnexpectedAnswer,
        ": the compressed answer is damaged: {reason}",
        "try again",
    ),
    ((BaseException,), *_CUT),
)
"""Exception types, and their named error, message and hint. The first row that matches the chain of causes counts."""


_LARGE = 1 << 20  # bytes


def _decode_json(document: bytes) -> Any:
    """Return the value of a JSON document. Raises ValueError."""
    # JSON has no reference cycles, and for a large document garbage collection takes longer than decoding.
    # The switch is the whole process's, so only one thread may use it.
    pauses_gc = len(document) > _LARGE and threading.current_thread() is threading.main_thread() and gc.isenabled()
    if pauses_gc:
        gc.disable()
    try:
        return msgspec.json.decode(document)
    except msgspec.DecodeError, UnicodeError:
        return json.loads(document)  # also accepts NaN, lone surrogates and a byte order mark
    finally:
        if pauses_gc:
            gc.enable()


def _prepare_request(
    method: str,
    url: str,
    auth: AuthBase | None,
    params: Query | None = None,
    json: Any = None,
    data: bytes | Iterator[bytes] | None = None,
    headers: Mapping[str, str] | None = None,
) -> requests.PreparedRequest:
    """Return the request with the default headers, its body and its credentials. Nothing is sent."""
    request = requests.PreparedRequest()
    request.prepare_method(method)
    request.prepare_url(url, params)
    request.prepare_headers({**_HEADERS, **(headers or {})})
    request.prepare_body(data, None, json)
    return auth(request) if auth else request


def _split_accept_header(headers: Mapping[str, str]) -> HTTPHeaderDict:
    """Return the headers with one `Accept` line per media type."""
    lines = HTTPHeaderDict(headers)
    for media_type in lines.pop("Accept").split(","):
        lines.add("Accept", media_type.strip())
    return lines


def _find_innermost_message(causes: list[BaseException]) -> str:
    """Return the innermost message in the chain of causes: that of the operating system or of the peer."""
    for cause in reversed(causes):
        if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror
        if str(cause):
            return " ".join(str(cause).split())
    return type(causes[0]).__name__


def basic_auth(user: str, password: str) -> HTTPBasicAuth:
    """Return credentials in UTF-8 (RFC 7617); requests would use ISO-8859-1."""
    return HTTPBasicAuth(user.encode(), password.encode())


def redact_url(url: str) -> str:
    """Return the URL without user and password."""
    scheme, slashes, rest = url.partition("//")
    authority, slash, path = rest.partition("/")
    return f"{scheme}{slashes}{authority.rpartition('@')[2]}{slash}{path}"


def _format_origin(parts: SplitResult) -> str:
    return f"{parts.hostname}:{parts.port or (443 if parts.scheme == 'https' else 80)}"


def _choose_hint(answer: Answer) -> str:
    match answer.status:
        case 401 | 403:
            return "set the credentials of this service as a secret reference in the parameters, or correct them"
        case 404:
            return "check that the address and port belong to this service and that its version has this path"
        case 405:
            return f"allowed methods: {answer.headers.get('allow', 'none given')}"
        case status if status >= 500:
            return "the service failed: read its log"
        case _:
            return "read the answer"
