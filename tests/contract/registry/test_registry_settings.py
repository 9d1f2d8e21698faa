"""Real registries with different settings: deletion, read-only, page size, TLS, htpasswd, tokens."""

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import bcrypt
import pytest
import requests

from runbook import secrets
from runbook.cluster.causes import ExaminedCluster
from runbook.errors import (
    AccessDenied,
    CertificateRefused,
    CredentialsRefused,
    DeleteDisabled,
    RegistryReadOnly,
    TlsMismatch,
)
from runbook.overview.status import ClusterStatus
from runbook.secrets import Secret
from runbook.services.registry.client import Registry
from runbook.services.registry.rules import server
from runbook.services.registry.tables import survey, tags_table
from runbook.site import Site
from tests.support.doubles.token_server import TokenServer
from tests.support.models.host import ModelHost
from tests.support.programs.registry import Json, Pusher, layer, running
from tests.support.samples.certificates import Authority, write

ONE = layer("one")
OPERATOR, PASSWORD = "operator", "correct horse battery"
DELETABLE = {"delete": {"enabled": True}}


def test_disabled_deletion_is_reported(binary: Path, tmp_path: Path) -> None:
    with running(binary, tmp_path) as registry, Registry(registry.url) as client:
        Pusher(registry.url).image("app", "1.0", (ONE,))
        with pytest.raises(DeleteDisabled, match="UNSUPPORTED") as caught:
            client.delete("app", client.digest("app", "1.0"))
        assert "REGISTRY_STORAGE_DELETE_ENABLED" in str(caught.value.hint)
        assert client.tags("app") == ["1.0"]


def test_a_read_only_registry_is_reported(binary: Path, tmp_path: Path) -> None:
    with running(binary, tmp_path / "written", storage=DELETABLE) as registry:
        Pusher(registry.url).image("app", "1.0", (ONE,))
    readonly = {**DELETABLE, "maintenance": {"readonly": {"enabled": True}}}
    with (
        running(binary, tmp_path / "read", data=tmp_path / "written/data", storage=readonly) as registry,
        Registry(registry.url) as client,
    ):
        digest = client.digest("app", "1.0")
        for change in (
            lambda: client.delete("app", digest),
            lambda: client.retag("app", "1.0", "2.0"),
            lambda: client.retag("app", "1.0", "1.0", to="other"),
        ):
            with pytest.raises(RegistryReadOnly) as caught:
                change()
            assert "read-only" in str(caught.value.hint)
        assert client.tags("app") == ["1.0"]


@pytest.mark.parametrize("read_only", [False, True])
def test_status_and_the_daily_check_notice_a_read_only_registry(binary: Path, tmp_path: Path, read_only: bool) -> None:
    storage = {"maintenance": {"readonly": {"enabled": read_only}, "uploadpurging": {"enabled": False}}}
    with running(binary, tmp_path, storage=storage) as registry:
        parameters = f"""
            name: test
            hosts: [{{name: node1, address: 127.0.0.1, roles: [docker, registry]}}]
            open_ports: 1-65535
            ssh: {{tunnel: never, port: 1}}
            registry: {{port: {registry.url.rpartition(":")[2]}}}
        """
        site = Site.parse(parameters, tmp_path / "site.yml")
        status = ClusterStatus.ask(site, without=["hosts"])
        findings = list(server.answers.function(ExaminedCluster(site), ModelHost().facts()))
    (part,) = status.parts
    if read_only:
        assert (status.exit_status, part.members) == (3, {"node1": "read-only"})
        assert [finding.cause for finding in findings] == ["the registry is read-only"]
        assert part.summary.endswith("but is read-only")
        assert re.match("runbook apply .* --chapters 7", findings[0].command)
    else:
        assert (status.exit_status, findings) == (0, [])
    assert not registry.storage.exists()


def test_read_only_is_noticed_behind_a_login(binary: Path, tmp_path: Path) -> None:
    hashed = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
    (tmp_path / "htpasswd").write_text(f"{OPERATOR}:{hashed}\n")
    users = {"htpasswd": {"realm": "site", "path": str(tmp_path / "htpasswd")}}
    storage = {"maintenance": {"readonly": {"enabled": True}}}
    with (
        running(binary, tmp_path, http=with_tls(tmp_path, "127.0.0.1"), auth=users, storage=storage) as registry,
        Registry(registry.url, auth=(OPERATOR, Secret(PASSWORD)), ca=tmp_path / "ca.pem") as client,
    ):
        assert client.is_read_only()


def test_the_page_size_of_the_registry_is_respected(binary: Path, is_2_3: bool, tmp_path: Path) -> None:
    with running(binary, tmp_path, catalog={"maxentries": 2}) as registry, Registry(registry.url) as client:
        names = [f"app{number}" for number in range(5)]
        for name in names:
            Pusher(registry.url).image(name, "1.0", (ONE,))
        assert list(client.repositories()) == names
        assert next(client.catalog(100)) == (names if is_2_3 else names[:2])


# TLS and htpasswd


@dataclass(frozen=True)
class Guarded:
    """A registry with TLS and one user, and its CA."""

    url: str
    ca: Path


def with_tls(directory: Path, *names: str) -> Json:
    """The settings of a registry with a certificate for these addresses. Writes its CA to `ca.pem` in the directory."""
    authority = Authority()
    write(directory, *authority.sign(*names), authority.pem)
    return {"tls": {"certificate": str(directory / "c.pem"), "key": str(directory / "k.pem")}, "addr": "127.0.0.1:0"}


@pytest.fixture(scope="module")
def guarded(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guarded]:
    directory = tmp_path_factory.mktemp("guarded")
    hashed = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
    (directory / "htpasswd").write_text(f"{OPERATOR}:{hashed}\n")
    users = {"htpasswd": {"realm": "site", "path": str(directory / "htpasswd")}}
    with running(binary, directory, http=with_tls(directory, "127.0.0.1"), auth=users) as registry:
        yield Guarded(registry.url, directory / "ca.pem")


def test_the_ca_and_the_user_are_accepted(guarded: Guarded) -> None:
    with Registry(guarded.url, auth=(OPERATOR, Secret(PASSWORD)), ca=guarded.ca) as client:
        client.ping()
        assert client.requires_login
        assert list(client.repositories()) == []


def test_the_client_accepts_certificates_without_key_identifiers(guarded: Guarded) -> None:
    """Docker accepts the same certificates (tests/lab/test_registry.py)."""
    with pytest.raises(requests.exceptions.SSLError, match="Missing Authority Key Identifier"):
        requests.get(guarded.url, verify=str(guarded.ca), timeout=30)
    with Registry(guarded.url, auth=(OPERATOR, Secret(PASSWORD)), ca=guarded.ca) as client:
        client.ping()


def test_the_client_of_a_site_uses_its_ca_and_user(guarded: Guarded, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REGISTRY_PASSWORD", PASSWORD)
    parameters = f"""
        name: test
        hosts: [{{name: node1, address: 127.0.0.1, roles: [docker, registry]}}]
        open_ports: 1-65535
        registry:
          port: {guarded.url.rpartition(":")[2]}
          security: tls
          tls: {{certificate: c.pem, key: k.pem, ca: ca.pem}}
          user: {OPERATOR}
          password: env:REGISTRY_PASSWORD
    """
    with Registry.of(Site.parse(parameters, guarded.ca.with_name("site.yml"))) as client:
        assert list(client.repositories()) == []
        assert client.requires_login


def test_a_missing_or_wrong_password_is_refused(guarded: Guarded) -> None:
    with (
        Registry(guarded.url, ca=guarded.ca) as client,
        pytest.raises(CredentialsRefused, match="asks for credentials"),
    ):
        client.ping()
    with (
        Registry(guarded.url, auth=(OPERATOR, Secret("guessed wrong")), ca=guarded.ca) as client,
        pytest.raises(CredentialsRefused, match=r"UNAUTHORIZED.*user operator was refused") as caught,
    ):
        client.ping()
    assert "guessed wrong" not in str(caught.value)


def test_a_certificate_of_another_ca_is_refused(guarded: Guarded, tmp_path: Path) -> None:
    other = tmp_path / "other.pem"
    other.write_bytes(Authority().pem)
    with Registry(guarded.url, ca=other) as client, pytest.raises(CertificateRefused, match=r"certificate|issuer"):
        client.ping()
    with Registry(guarded.url) as client, pytest.raises(CertificateRefused):
        client.ping()


def test_a_certificate_for_another_address_is_refused(binary: Path, tmp_path: Path) -> None:
    with (
        running(binary, tmp_path, http=with_tls(tmp_path, "192.0.2.1")) as registry,
        Registry(registry.url, ca=tmp_path / "ca.pem") as client,
        pytest.raises(CertificateRefused, match=r"127\.0\.0\.1"),
    ):
        client.ping()


def test_tls_on_one_side_only_is_reported(guarded: Guarded, binary: Path, tmp_path: Path) -> None:
    with (
        Registry(guarded.url.replace("https:", "http:")) as client,
        pytest.raises(TlsMismatch, match="requires TLS, the request was plain HTTP") as caught,
    ):
        client.ping()
    assert "security: tls" in str(caught.value.hint)
    with (
        running(binary, tmp_path) as registry,
        Registry(registry.url.replace("http:", "https:")) as client,
        pytest.raises(TlsMismatch, match="expected TLS, got plain HTTP") as caught,
    ):
        client.ping()
    assert "insecure" in str(caught.value.hint)


# tokens


@contextlib.contextmanager
def with_tokens(binary: Path, directory: Path, grants: dict[str, set[str]]) -> Iterator[tuple[str, TokenServer]]:
    """The URL of a registry with `app:1.0`, and the token server that it requires."""
    with running(binary, directory / "before") as registry:
        Pusher(registry.url).image("app", "1.0", (ONE,))
    with (
        TokenServer(directory, OPERATOR, PASSWORD, grants) as server,
        running(
            binary, directory / "guarded", data=directory / "before/data", storage=DELETABLE, auth=server.settings
        ) as registry,
    ):
        yield registry.url, server


def test_a_token_is_requested_once_for_each_scope(binary: Path, is_2_3: bool, tmp_path: Path) -> None:
    grants = {
        "registry:catalog": {"*"},
        "repository:app": {"pull", "push", "*" if is_2_3 else "delete"},
        "repository:other": {"pull", "push"},
    }
    with (
        with_tokens(binary, tmp_path, grants) as (url, server),
        Registry(url, auth=(OPERATOR, Secret(PASSWORD))) as client,
    ):
        client.ping()
        assert client.requires_login
        assert list(client.repositories()) == ["app"]
        for _ in range(2):
            assert client.tags("app") == ["1.0"]
            assert tags_table(survey(client, ["app"]))["tag"].tolist() == ["1.0"]
        scopes = [query.get("scope") for query, _ in server.requests]
        assert scopes == [None, ["registry:catalog:*"], ["repository:app:pull"]]
        assert all(known for _, known in server.requests)
        assert server.requests[0][0] == {"service": [TokenServer.SERVICE], "account": [OPERATOR]}

        digest = client.retag("app", "1.0", "1.0", to="other")
        assert ["repository:app:pull", "repository:other:pull,push"] in [
            query.get("scope") for query, _ in server.requests
        ]
        client.delete("app", digest)
        assert client.tags("app") == []
        assert not client.is_read_only()
        assert all(secrets.redact(f"Bearer {token}") == f"Bearer {secrets.MASK}" for token in server.tokens)


def test_an_expired_token_is_replaced(binary: Path, tmp_path: Path) -> None:
    """The token server declares a longer lifetime than its tokens have, so that the registry refuses one."""
    with (
        with_tokens(binary, tmp_path, {"repository:app": {"pull"}}) as (url, server),
        Registry(url, auth=(OPERATOR, Secret(PASSWORD))) as client,
    ):
        server.lifetime = -120  # expired, by more than the tolerance of the registry (a minute)
        with pytest.raises(CredentialsRefused):
            client.tags("app")
        server.lifetime = 300
        assert client.tags("app") == ["1.0"]
        assert len(server.requests) == 2


def test_missing_rights_are_reported(binary: Path, tmp_path: Path) -> None:
    with (
        with_tokens(binary, tmp_path, {"repository:app": {"pull"}}) as (url, _),
        Registry(url, auth=(OPERATOR, Secret(PASSWORD))) as client,
        Registry(url, auth=(OPERATOR, Secret("guessed wrong"))) as wrong,
        Registry(url) as anonymous,
    ):
        digest = client.digest("app", "1.0")
        with pytest.raises(AccessDenied, match="UNAUTHORIZED"):
            client.delete("app", digest)
        with pytest.raises(AccessDenied):
            anonymous.tags("app")
        with pytest.raises(CredentialsRefused, match=r"token server of.*incorrect username or password"):
            wrong.tags("app")
