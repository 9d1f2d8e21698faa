"""Known errors of Docker, and what is wrong with hosts and with the registry's container.

Lines of 20.10 are recorded from nodes of the lab; that of 1.11 is the document's (7.5.1).
"""

from __future__ import annotations

import json

import pytest
from container_hosts import with_containers
from registry_site import ADDRESS, EDITED, PACKAGED, inspected, site
from registry_trust import read_trust

from runbook.services.registry import diagnose, proxy
from runbook.services.registry.container import ContainerReport
from runbook.services.registry.trust import KEY, Trust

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
    failure = diagnose.find_known(output)
    assert failure is not None
    assert (failure.name, hint in failure.hint) == (name, True)
    text, explained_hint = diagnose.explain(output)
    assert text.startswith(failure.cause)
    assert explained_hint == failure.hint


def test_transient_errors_are_known_errors() -> None:
    assert {failure.name for failure in diagnose.KNOWN} >= {failure.name for failure in diagnose.TRANSIENT_ERRORS}


def test_an_unknown_error_is_shown_unchanged() -> None:
    assert diagnose.explain("something\n  else") == ("something else", None)


@pytest.mark.parametrize(
    "output",
    [
        f"Error response from daemon: manifest for {ADDRESS}/runbook/no-such-image:none not found: manifest unknown: "
        "manifest unknown",
        "Error: image runbook/no-such-image:none not found",
    ],
)
def test_a_missing_image_proves_that_the_registry_is_reached(output: str) -> None:
    assert diagnose.find_known(output) is None
    assert diagnose.NO_SUCH_IMAGE.search(output)


def test_hosts_without_trust_are_reported() -> None:
    trusts = {
        "node1": read_trust(settings=json.dumps({KEY: [ADDRESS]}), reported=(ADDRESS,)),
        "node2": read_trust(reported=("10.1.1.1:5000",)),
        "node3": Trust(),
        "node4": Trust(problem="no route"),
    }
    findings = [finding for host, own in trusts.items() for finding in diagnose.trust_findings(site(), host, own, b"")]
    assert [finding.subject for finding in findings] == ["node2", "node3", "node4"]
    assert findings[0].cause == f"Docker does not trust {ADDRESS} as required"
    assert "insecure registries of Docker: 10.1.1.1:5000" in findings[0].evidence
    assert "run section 7.2" in findings[0].hint
    assert "chapter 5" in findings[1].hint


def test_a_conflict_is_reported_before_docker_fails_to_start() -> None:
    both = read_trust({PACKAGED: EDITED}, settings=json.dumps({KEY: ["b:2"]}), reported=(ADDRESS,))
    (finding,) = diagnose.trust_findings(site(), "node1", both, b"")
    assert "will not start again" in finding.cause


DELETES = {"REGISTRY_STORAGE_DELETE_ENABLED": "true"}


def causes(environment: dict[str, str], registry: str = "", log: str = "", port: int = 8600) -> list[str]:
    described = site(registry)
    container = inspected("registry", port, 5000, environment)
    report = ContainerReport.read(described.hosts[0], "registry", with_containers(container, log=[log]).facts())
    return [finding.cause for finding in diagnose.container_findings(described, report)]


def test_a_container_of_7_3_has_no_findings() -> None:
    assert causes(DELETES) == []
    assert causes({}, ", delete_enabled: false") == []


def test_wrong_settings_of_the_container_are_reported() -> None:
    assert causes({}) == ["the registry refuses deletions with 405 (section 7.5.2)"]
    read_only = {"REGISTRY_STORAGE_MAINTENANCE_READONLY": '{"enabled":true}'}
    assert causes({**DELETES, **read_only}) == ["the registry is read-only"]
    assert causes(DELETES, port=5000) == ["registry: container published at another port"]


def test_a_directory_that_selinux_protects_is_reported() -> None:
    """The log of registry:2.3 if its directory has the type usr_t and Docker runs with --selinux-enabled."""
    line = 'err.detail="filesystem: mkdir /var/lib/registry/docker: permission denied"'
    assert causes(DELETES, log=line) == ["the registry has no access to its directory"]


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


@pytest.mark.parametrize(
    ("running", "line", "cause"),
    [
        (False, "configuration error: open /etc/docker/registry/config.yml: no such file", "its configuration"),
        (False, 'level=fatal msg="tls: private key does not match public key"', "certificate or key"),
        (False, "panic: unable to configure authorization (htpasswd): invalid entry at line 2", "its users"),
        (False, "exec /entrypoint.sh: exec format error", "another or a newer processor"),
        (False, "runtime/cgo: pthread_create failed: Operation not permitted", "seccomp"),
        (True, 'err.detail="filesystem: mkdir /var/lib/registry/docker: no space left on device"', "disk is full"),
        (True, 'err.detail="filesystem: mkdir /var/lib/registry/docker: read-only file system"', "file system"),
    ],
)
def test_the_log_of_the_registry_has_the_cause(running: bool, line: str, cause: str) -> None:
    container = inspected("registry", 8600, 5000, DELETES, Running=running)
    report = ContainerReport.read(site().hosts[0], "registry", with_containers(container, log=[line]).facts())
    (finding,) = diagnose.container_findings(site(), report)
    assert cause in finding.cause
    assert line in finding.evidence
