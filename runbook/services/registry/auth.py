"""Authentication to a registry: basic authentication, or a token from a token server.

Credentials are sent only after the registry has answered 401, and only over TLS or to a loopback address. User and
password are exchanged for a token at the token server named in the challenge. The token is reused until shortly before
it expires, and replaced if the registry refuses it. Challenges are accepted only from the registry itself, not from a
storage server to which it redirects. If the registry uses TLS, its token server must use TLS too. Tokens are masked in
all output.

Source: 'Token Authentication Specification' of Docker's distribution; RFC 7235 for the challenges.
"""

import ipaddress
import re
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import parse_qs, urlsplit
from urllib.request import parse_http_list

import requests
from requests.auth import AuthBase

from runbook import secrets
from runbook.errors import CredentialsRefused, SecretError, ServiceError, UnexpectedAnswer
from runbook.secrets import Secret
from runbook.services.common.http.client import Answer, Endpoint, Timeouts, basic_auth, redact_url

_TOKEN = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"  # RFC 7230
_LIFETIME = 60.0  # seconds that a token is valid if the server declares no lifetime
_MARGIN = 5.0  # a token is replaced this many seconds before it expires
_REPOSITORY = re.compile(r"/v2/(.+)/(?:manifests|blobs|tags)/")
_HINT = "set registry.user, and registry.password to a reference; the registry must have this user"


@dataclass(frozen=True)
class Challenge:
    """An authentication scheme that a service accepts, with its parameters. All names are in lower case."""

    scheme: str
    parameters: Mapping[str, str]


def challenges(header: str) -> list[Challenge]:
    """Parse a WWW-Authenticate header. Invalid parts are ignored."""
    parsed: list[tuple[str, dict[str, str]]] = []
    for item in parse_http_list(header):
        scheme = re.fullmatch(rf"({_TOKEN})(?:\s+(.*))?", item, re.DOTALL)
        if scheme:
            parsed.append((scheme[1].lower(), {}))
            item = scheme[2] or ""
        parameter = re.fullmatch(rf"({_TOKEN})\s*=\s*(.*)", item, re.DOTALL)
        if parameter and parsed:
            value = parameter[2]
            quoted = len(value) > 1 and value[0] == value[-1] == '"'
            parsed[-1][1][parameter[1].lower()] = value[1:-1] if quoted else value
    return [Challenge(scheme, parameters) for scheme, parameters in parsed]


@dataclass(frozen=True)
class _TokenRequest:
    """The parameters of a token request: the URL of the token server (`realm`), the service and the scopes."""

    realm: str
    service: str | None
    scopes: tuple[str, ...]  # sorted, as registries list them in random order

    @classmethod
    def of(cls, challenge: Challenge) -> _TokenRequest:
        parameters = challenge.parameters
        scopes = (scope.rpartition(":") for scope in parameters.get("scope", "").split())
        ordered = sorted(f"{name}{colon}{','.join(sorted(actions.split(',')))}" for name, colon, actions in scopes)
        return cls(parameters.get("realm", ""), parameters.get("service"), tuple(ordered))


@dataclass(frozen=True)
class _Token:
    value: Secret
    issued: float  # time.monotonic()
    expires: float


class RegistryAuth(AuthBase):
    """Request authentication that adds credentials once the registry has asked for them. Thread-safe.

    `registry` is the URL of the registry, and `credentials` a user and password. `verify` and `timeouts` apply to
    requests to the token server, as in `Endpoint`.
    """

    def __init__(
        self,
        registry: str,
        credentials: tuple[str, Secret] | None = None,
        *,
        verify: bool | str = True,
        timeouts: Timeouts | None = None,
    ) -> None:
        self.registry = registry.rstrip("/")
        self.user = credentials[0] if credentials else None
        self._credentials = credentials
        self._verify = verify
        self._timeouts = timeouts
        self._lock = threading.RLock()
        self._basic = False
        self._required: dict[tuple[str, ...], _TokenRequest] = {}  # by scope of the request (_derive_scope)
        self._tokens: dict[_TokenRequest, _Token] = {}

    @property
    def challenged(self) -> bool:
        """Whether the registry has asked for credentials so far."""
        return self._basic or bool(self._required)

    def __call__(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        """Add the credentials that the registry has asked for to `request`. May fetch a new token first."""
        with self._lock:
            required = self._required.get(_derive_scope(str(request.method), str(request.url)))
            if required is not None:
                request.headers["Authorization"] = f"Bearer {self._get_token(required).reveal()}"
            elif self._basic and (credentials := self._credentials_for(self.registry)) is not None:
                request = basic_auth(*credentials)(request)
        return request

    def authenticate(self, refusal: Answer, method: str, since: float) -> None:
        """Store which credentials a 401 answer asks for, and fetch the token if one is needed for the retry.

        `refusal` is that answer, `method` the HTTP method of the refused request, and `since` the time when it was sent
        (`time.monotonic()`). Raises CredentialsRefused if there are no suitable credentials, if they would be sent
        without TLS, or if the token server refuses them.
        """
        if not refusal.url.startswith(f"{self.registry}/"):
            message = f"{refusal.url}, to which the registry redirects, asks for credentials"
            raise CredentialsRefused(
                message,
                "correct the credentials of the storage driver in the registry's configuration, or disable its "
                "redirects",
                answer=refusal,
            )
        offered = {challenge.scheme: challenge for challenge in challenges(refusal.headers.get("www-authenticate", ""))}
        with self._lock:
            if "bearer" in offered:
                required, scope = _TokenRequest.of(offered["bearer"]), _derive_scope(method, refusal.url)
                token = self._tokens.get(required)
                if token is not None and self._required.get(scope) == required and token.issued < since:
                    del self._tokens[required]  # refused, and not yet replaced by another thread
                self._required[scope] = required
                self._get_token(required)
            elif "basic" in offered and self._credentials_for(self.registry) is not None:
                self._basic = True
            else:
                schemes = ", ".join(offered) or "no scheme given"
                raise CredentialsRefused(f"{refusal.url} asks for credentials ({schemes})", _HINT, answer=refusal)

    def _get_token(self, required: _TokenRequest) -> Secret:
        """Return the cached token. If there is none or it has expired, request a new one and cache it."""
        token = self._tokens.get(required)
        if token is None or token.expires <= time.monotonic():
            token = self._tokens[required] = self._request_token(required)
        return token.value

    def _request_token(self, required: _TokenRequest) -> _Token:
        """Request a token from the token server. Raises CredentialsRefused and other ServiceErrors."""
        server, path = self._split_token_url(required.realm)
        params = {"service": required.service, "scope": list(required.scopes) or None, "account": self.user}
        started = time.monotonic()
        try:
            with Endpoint(
                server,
                name="token server",
                timeouts=self._timeouts,
                auth=self._credentials_for(server),
                verify=self._verify,
            ) as endpoint:
                answer = endpoint.get(
                    path,
                    params={name: value for name, value in params.items() if value is not None},
                    headers={"Accept": "application/json"},
                )
            return _parse_token(answer, started)
        except ServiceError as error:
            message = f"token server of {self.registry}: {error.message}"
            if isinstance(error.answer, Answer) and error.answer.status in (401, 403):
                raise CredentialsRefused(message, _HINT) from error
            raise type(error)(message, error.hint) from error  # without its answer, which is not the registry's

    def _split_token_url(self, realm: str) -> tuple[str, str]:
        """Split the URL of a token server into its base URL, and its path with the query."""
        try:
            parts = urlsplit(realm)
            valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.username is None
        except ValueError:
            valid = False
        if not valid:
            raise UnexpectedAnswer(
                f"{self.registry} names an invalid token server, {redact_url(realm)!r}",
                "correct auth.token.realm in the configuration of the registry",
            )
        if self.registry.startswith("https:") and parts.scheme == "http":
            raise CredentialsRefused(
                f"{self.registry} names a token server without TLS, {realm}",
                "give the token server a certificate, and set auth.token.realm of the registry to its https address",
            )
        query = f"?{parts.query}" if parts.query else ""
        return f"{parts.scheme}://{parts.netloc}", (parts.path or "/") + query

    def _credentials_for(self, url: str) -> tuple[str, str] | None:
        """Return user and password for a request to `url`, or None if none are configured.

        Raises CredentialsRefused if they would be sent over a network without TLS.
        """
        if self._credentials is None:
            return None
        if urlsplit(url).scheme != "https" and not _is_loopback(urlsplit(url).hostname or ""):
            raise CredentialsRefused(
                f"{url} asks for a password without TLS, which would expose it on the network",
                "in the parameters, set registry.security to tls, and name the certificate in registry.tls",
            )
        user, password = self._credentials
        return user, password.reveal()


def _parse_token(answer: Answer, started: float) -> _Token:
    """Parse the answer of a token server, and register the token for masking. Raises UnexpectedAnswer."""
    content = answer.json()
    value = (content.get("token") or content.get("access_token")) if isinstance(content, dict) else None
    try:
        if not isinstance(value, str):
            raise SecretError("none")
        secrets.register(value)
    except SecretError as error:
        raise UnexpectedAnswer(
            f"{answer.url} sent no usable token ({error.message})",
            "check that auth.token.realm in the configuration of the registry is the address of a token server",
        ) from error
    seconds = content.get("expires_in")
    lifetime = float(seconds) if isinstance(seconds, int | float) and seconds > 0 else _LIFETIME
    return _Token(Secret(value), time.monotonic(), started + max(lifetime - _MARGIN, lifetime / 2))


def _derive_scope(method: str, url: str) -> tuple[str, ...]:
    """Return the parts of a request that determine its token: method, repository, and source of a blob mount."""
    parts = urlsplit(url)
    repository = _REPOSITORY.search(parts.path)
    access = "GET" if method == "HEAD" else method
    return (access, repository[1] if repository else parts.path, *parse_qs(parts.query).get("from", ()))


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
