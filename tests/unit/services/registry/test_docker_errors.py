"""The errors of Docker's pushes and pulls. Lines of 20.10 are recorded from the lab; that of 1.11 is the document's."""

import pytest

from runbook.services.registry import docker_errors, proxy
from tests.support.samples.registry_site import ADDRESS

DOCUMENT = f"Get https://{ADDRESS}/v1/_ping: tls: oversized record received with length 20527"
PUSHED = f"""\
The push refers to repository [{ADDRESS}/lab/userland]
Get "https://{ADDRESS}/v2/": http: server gave HTTP response to HTTPS client"""
METHOD_NOT_ALLOWED = (
    "error parsing HTTP 405 response body: invalid character 'M' looking for beginning of value: "
    '"Method not allowed\\n"'
)


@pytest.mark.parametrize(
    ("output", "name", "hint"),
    [
        (
            f'Get "http://{ADDRESS}/v2/": proxyconnect tcp: dial tcp 127.0.0.1:3128: connect: connection refused',
            "proxy",
            "NO_PROXY",
        ),
        (f'Get "https://{ADDRESS}/v2/": Forbidden', "proxy", "NO_PROXY"),
        (f"Get https://{ADDRESS}/v1/_ping: Service Unavailable", "proxy", "NO_PROXY"),
        (f'Get "https://{ADDRESS}/v2/": Proxy Authentication Required', "proxy", "NO_PROXY"),
        ("error parsing HTTP 403 response body: invalid character '<' looking for beginning", "proxy", "NO_PROXY"),
        ("error parsing HTTP 407 response body: unexpected end of JSON input", "proxy", "NO_PROXY"),
        ("received unexpected HTTP status: 503 Service Unavailable", "proxy or storage", "NO_PROXY"),
        ("error parsing HTTP 404 response body: invalid character 'p': 404 page not found", "another service", "port"),
        ("missing signature key", "unsupported format", "schema 2"),
        (DOCUMENT, "not insecure", "run section 7.2"),
        (PUSHED, "not insecure", "run section 7.2"),
        (
            f'Error: Get "https://{ADDRESS}/v2/": x509: certificate signed by unknown authority',
            "CA missing",
            "run section 7.2",
        ),
        ("x509: certificate is valid for 198.51.100.12, not 198.51.100.11", "wrong certificate", "alternative name"),
        (
            "x509: cannot validate certificate for 198.51.100.11 because it doesn't contain any IP SANs",
            "wrong certificate",
            "alternative name",
        ),
        ("x509: certificate has expired or is not yet valid: current time 2026", "certificate expired", "clock"),
        ("no basic auth credentials", "credentials", "registry.user"),
        ("unauthorized: authentication required", "credentials", "registry.user"),
        (f"Get http://{ADDRESS}/v2/: dial tcp {ADDRESS}: connect: connection refused", "connection refused", "7.3"),
        ("dial tcp 198.51.100.11:8600: i/o timeout", "unreachable", "firewall"),
        ("unsupported: The operation is unsupported.", "not supported", "run section 7.3"),
        (METHOD_NOT_ALLOWED, "not supported", "run section 7.3"),
        ("Error response from daemon: No such image: lab/userland:1", "no image", "run chapter 5"),
        ("received unexpected HTTP status: 500 Internal Server Error", "storage", "disk and owner"),
        ("write /var/lib/docker/tmp/x: no space left on device", "disk full", "df"),
    ],
)
def test_errors_of_docker_are_explained(output: str, name: str, hint: str) -> None:
    failure = docker_errors.find_known(output)
    assert failure is not None
    assert (failure.id, hint in failure.hint) == (f"pull.{name.lower().replace(' ', '-')}", True)
    text, explained_hint = docker_errors.explain(output)
    assert text.startswith(failure.cause)
    assert explained_hint == failure.hint


def test_transient_errors_are_known_errors() -> None:
    assert len(docker_errors.TRANSIENT_ERRORS) == 3


def test_an_unknown_error_is_shown_unchanged() -> None:
    assert docker_errors.explain("something\n  else") == ("something else", None)


@pytest.mark.parametrize(
    "output",
    [
        f"Error response from daemon: manifest for {ADDRESS}/runbook/no-such-image:none not found: manifest unknown: "
        "manifest unknown",
        "Error: image runbook/no-such-image:none not found",
    ],
)
def test_a_missing_image_proves_that_the_registry_is_reached(output: str) -> None:
    assert docker_errors.find_known(output) is None
    assert docker_errors.NO_SUCH_IMAGE.search(output)


@pytest.mark.parametrize(
    ("no_proxy", "address", "networks", "direct"),
    [
        ("", ADDRESS, True, False),
        ("localhost, 198.51.100.11", ADDRESS, False, True),
        (ADDRESS, ADDRESS, False, True),
        ("198.51.100.11:5000,100.11", ADDRESS, True, False),
        ("198.51.100.0/24", ADDRESS, True, True),
        ("198.51.100.0/24", ADDRESS, False, False),
        (".example.org", "images.example.org:5000", True, True),
        ("ample.org", "images.example.org:5000", True, False),
        ("*", ADDRESS, False, True),
    ],
)
def test_no_proxy_is_read_as_docker_does(no_proxy: str, address: str, networks: bool, direct: bool) -> None:
    assert proxy.bypasses(no_proxy, address, networks=networks) is direct
