"""Authentication to a registry: only if it asks, only over TLS, and without credentials in any message."""

import base64
import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from requests.structures import CaseInsensitiveDict

from runbook import secrets
from runbook.errors import CredentialsRefused, EndpointUnreachable, NotReady, ServiceError, UnexpectedAnswer
from runbook.secrets import Secret
from runbook.services.common.http.client import Answer, Timeouts
from runbook.services.registry.auth import Challenge, RegistryAuth, challenges
from runbook.services.registry.client import Registry
from tests.support.doubles.http_server import Loopback, Piece, Request, answer

USER, PASSWORD = "operator", "correct horse battery"
CREDENTIALS = (USER, Secret(PASSWORD))
BASIC = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
TOKEN = "a-token-of-the-test"
TAGS = answer(200, {"name": "a", "tags": ["1"]})
examples = settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])


def refused(challenge: str) -> bytes:
    return answer(401, {"errors": [{"code": "UNAUTHORIZED", "message": "login"}]}, WWW_Authenticate=challenge)


def refusal(url: str, challenge: str) -> Answer:
    """The same answer as the client returns it."""
    return Answer(url, 401, CaseInsensitiveDict({"WWW-Authenticate": challenge}), b"")


# basic


def test_credentials_are_sent_only_after_a_challenge() -> None:
    def reply(request: Request) -> Piece:
        if request.target == "/v2/":
            return answer(200, {})
        return TAGS if request.headers.get("authorization") == BASIC else refused('Basic realm="site"')

    with Loopback(lambda request: [reply(request)]) as server, Registry(server.url, auth=CREDENTIALS) as client:
        client.ping()
        assert not client.requires_login
        client.tags("a")
        assert client.requires_login
        client.tags("a")
    assert [request.headers.get("authorization") for request in server.requests] == [None, None, BASIC, BASIC]


def test_a_wrong_password_is_tried_once() -> None:
    with (
        Loopback(lambda _: [refused('Basic realm="site"')]) as server,
        Registry(server.url, auth=CREDENTIALS) as client,
        pytest.raises(CredentialsRefused, match="user operator was refused") as caught,
    ):
        client.tags("a")
    assert len(server.requests) == 2
    assert PASSWORD not in str(caught.value)


def test_an_unsupported_scheme_is_reported() -> None:
    with (
        Loopback(lambda _: [refused("Negotiate")]) as server,
        Registry(server.url, auth=CREDENTIALS) as client,
        pytest.raises(CredentialsRefused, match=r"asks for credentials \(negotiate\)"),
    ):
        client.tags("a")
    assert [request.headers.get("authorization") for request in server.requests] == [None]


def test_a_password_is_not_sent_without_tls() -> None:
    auth = RegistryAuth("http://192.0.2.1:5000", CREDENTIALS)
    with pytest.raises(CredentialsRefused, match="without TLS"):
        auth.authenticate(refusal("http://192.0.2.1:5000/v2/", 'Basic realm="site"'), "GET", 0.0)


def test_credentials_in_the_url_are_refused() -> None:
    with pytest.raises(ValueError, match="not in the URL") as caught:
        Registry(f"http://{USER}:secret@127.0.0.1:1")
    assert "secret" not in str(caught.value)


# tokens


@contextmanager
def guarded(
    token_server: Callable[[Request], Piece], *, scope: str = "repository:a:pull", query: str = ""
) -> Iterator[tuple[Registry, Loopback, Loopback]]:
    """A client of a registry that wants tokens, that registry, and the token server."""
    with Loopback(lambda request: [token_server(request)]) as tokens:
        challenge = f'Bearer realm="{tokens.url}/token{query}",service="site registry",scope="{scope}"'

        def reply(request: Request) -> Piece:
            return TAGS if request.headers.get("authorization") == f"Bearer {TOKEN}" else refused(challenge)

        with (
            Loopback(lambda request: [reply(request)]) as server,
            Registry(server.url, auth=CREDENTIALS, timeouts=Timeouts(read=2, whole=5)) as client,
        ):
            yield client, server, tokens


def test_a_token_request_contains_what_the_challenge_demands() -> None:
    with guarded(
        lambda _: answer(200, {"access_token": TOKEN}),
        scope="repository:b:push,pull repository:a:pull",
        query="?realm=x",
    ) as (client, server, tokens):
        assert client.tags("a") == ["1"]
    (request,) = tokens.requests
    assert request.headers["authorization"] == BASIC
    assert parse_qs(urlsplit(request.target).query) == {
        "realm": ["x"],
        "service": ["site registry"],
        "scope": ["repository:a:pull", "repository:b:pull,push"],
        "account": [USER],
    }
    sent = [request.headers.get("authorization") for request in server.requests]
    assert sent == [None, f"Bearer {TOKEN}"]
    assert secrets.redact(f"it sent Bearer {TOKEN}") == f"it sent Bearer {secrets.MASK}"


def test_concurrent_requests_share_a_token() -> None:
    with guarded(lambda _: answer(200, {"token": TOKEN, "expires_in": 300})) as (client, _, tokens):
        assert client.map(client.tags, ["a"] * 16) == [["1"]] * 16
    assert len(tokens.requests) == 1


@pytest.mark.parametrize(
    ("lifetime", "seconds"), [({}, 55), ({"expires_in": 300}, 295), ({"expires_in": 4}, 2), ({"expires_in": "odd"}, 55)]
)
def test_a_token_is_used_until_shortly_before_it_expires(
    lifetime: dict[str, object], seconds: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = SimpleNamespace(seconds=1000.0)
    monkeypatch.setattr("runbook.services.registry.auth.time", SimpleNamespace(monotonic=lambda: now.seconds))
    with guarded(lambda _: answer(200, {"token": TOKEN, **lifetime})) as (client, server, tokens):
        client.tags("a")
        now.seconds += seconds - 0.1
        client.tags("a")
        assert len(tokens.requests) == 1
        now.seconds += 0.2
        client.tags("a")
        assert len(tokens.requests) == 2
    assert len(server.requests) == 4  # of which only the first was refused


@pytest.mark.parametrize(
    ("reply", "error", "message"),
    [
        (answer(401, {"details": "incorrect password"}), CredentialsRefused, "incorrect password"),
        (answer(403, "no"), CredentialsRefused, "no"),
        (answer(503, "starting"), NotReady, "starting"),
        (answer(404, {"errors": [{"code": "NAME_UNKNOWN"}]}), UnexpectedAnswer, "answered 404"),
        (answer(200, "<html>welcome"), UnexpectedAnswer, "something other than JSON"),
        (answer(200, {}), UnexpectedAnswer, "sent no usable token"),
        (answer(200, ["token"]), UnexpectedAnswer, "sent no usable token"),
        (answer(200, {"token": 7}), UnexpectedAnswer, "sent no usable token"),
        (answer(200, {"token": "abc"}), UnexpectedAnswer, "sent no usable token"),
        (answer(200, {"token": "evil\r\nHost: elsewhere"}), UnexpectedAnswer, "sent no usable token"),
        (answer(302, Location="http://192.0.2.1/token"), UnexpectedAnswer, "redirects to"),
    ],
)
def test_a_failed_token_request_is_reported(reply: bytes, error: type[ServiceError], message: str) -> None:
    with guarded(lambda _: reply) as (client, server, _), pytest.raises(error) as caught:
        client.tags("a")
    assert type(caught.value) is error
    assert "token server of http://127.0.0.1" in caught.value.message
    assert message in caught.value.message
    assert caught.value.hint
    assert PASSWORD not in str(caught.value)
    assert len(server.requests) == 1


def test_an_unreachable_token_server_is_reported() -> None:
    with Loopback(lambda _: []) as gone:
        realm = f"{gone.url}/token"
    with (
        Loopback(lambda _: [refused(f'Bearer realm="{realm}"')]) as server,
        Registry(server.url) as client,
        pytest.raises(EndpointUnreachable, match="token server of http"),
    ):
        client.tags("a")


@pytest.mark.parametrize(
    "realm", ["", "/token", "//127.0.0.1/token", "ftp://127.0.0.1/token", "http://[", "http://u:p@127.0.0.1/token"]
)
def test_an_invalid_realm_is_reported(realm: str) -> None:
    auth = RegistryAuth("http://127.0.0.1:5000", CREDENTIALS)
    with pytest.raises(UnexpectedAnswer, match="names an invalid token server"):
        auth.authenticate(refusal("http://127.0.0.1:5000/v2/", f'Bearer realm="{realm}"'), "GET", 0.0)


def test_a_secure_registry_needs_a_secure_token_server() -> None:
    auth = RegistryAuth("https://registry:5000", CREDENTIALS)
    with pytest.raises(CredentialsRefused, match="a token server without TLS"):
        auth.authenticate(
            refusal("https://registry:5000/v2/", 'Bearer realm="http://127.0.0.1:1/"'), "GET", time.monotonic()
        )


def test_an_insecure_token_server_gets_no_password() -> None:
    auth = RegistryAuth("http://127.0.0.1:5000", CREDENTIALS)
    with pytest.raises(CredentialsRefused, match="without TLS"):
        auth.authenticate(
            refusal("http://127.0.0.1:5000/v2/", 'Bearer realm="http://192.0.2.1/"'), "GET", time.monotonic()
        )


def test_a_storage_behind_the_registry_gets_no_credentials() -> None:
    """It could request the password with its own realm."""
    digest = "sha256:" + "0" * 64
    with (
        Loopback(lambda _: []) as realm,
        Loopback(lambda _: [refused(f'Bearer realm="{realm.url}/token"')]) as storage,
        Loopback(lambda _: [answer(307, Location=f"{storage.url}/blob")]) as server,
        Registry(server.url, auth=CREDENTIALS) as client,
    ):
        with pytest.raises(CredentialsRefused, match="to which the registry redirects"), client.blob("a", digest):
            pass
        assert realm.requests == []
        assert "authorization" not in storage.requests[0].headers


# challenges


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        ('Basic realm="the, site"', [Challenge("basic", {"realm": "the, site"})]),
        (
            'Bearer realm="https://auth/token?a=b",service="r",scope="repository:a:pull,push",error="invalid_token"',
            [
                Challenge(
                    "bearer",
                    {
                        "realm": "https://auth/token?a=b",
                        "service": "r",
                        "scope": "repository:a:pull,push",
                        "error": "invalid_token",
                    },
                )
            ],
        ),
        (
            'Negotiate, NTLM, bearer Realm = x , Basic realm="y"',
            [
                Challenge("negotiate", {}),
                Challenge("ntlm", {}),
                Challenge("bearer", {"realm": "x"}),
                Challenge("basic", {"realm": "y"}),
            ],
        ),
        ('Basic realm="a \\"quoted\\" site"', [Challenge("basic", {"realm": 'a "quoted" site'})]),
        ('realm="site"', []),
        ("", []),
    ],
)
def test_challenges_are_parsed(header: str, expected: list[Challenge]) -> None:
    assert challenges(header) == expected


names = st.text(alphabet="abXY01_-", min_size=1, max_size=8)
values = st.text(alphabet=st.characters(min_codepoint=32, max_codepoint=126))


@examples
@given(st.lists(st.tuples(names, st.dictionaries(names.map(str.lower), values, min_size=1)), max_size=4))
def test_written_challenges_are_parsed_unchanged(written: list[tuple[str, dict[str, str]]]) -> None:
    header = ", ".join(
        f"{scheme} {', '.join(f'{name}={json.dumps(value)}' for name, value in parameters.items())}"
        for scheme, parameters in written
    )
    assert challenges(header) == [Challenge(scheme.lower(), parameters) for scheme, parameters in written]


@examples
@given(st.text())
def test_any_header_is_parsed_without_an_error(header: str) -> None:
    for challenge in challenges(header):
        assert challenge.scheme == challenge.scheme.lower() != ""
