"""The certificates of the registry, and those by which Docker trusts registries."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from cryptography import x509

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.causes.baseline import DAY
from runbook.cluster.causes.thresholds import share_of
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileText, matching_files
from runbook.services.registry.replacement import CERTIFICATE_FILE
from runbook.services.registry.trust import CERTIFICATES
from runbook.site import Site
from runbook.views.findings import ApplyCommand, Finding, Severity
from runbook.views.headroom import Gauge

_CHAPTER_7 = ApplyCommand(7)
_RENEW = "get a new certificate and name it in registry.tls; chapter 7 then installs it, and restarts the registry"

EXPIRED = KnownCause(
    "certificate.expired",
    "a certificate has expired",
    hint=_RENEW,
    command=_CHAPTER_7,
    source="the end date of the certificate",
)
EXPIRES = KnownCause(
    "certificate.expires",
    "a certificate expires soon",
    hint=_RENEW,
    command=_CHAPTER_7,
    source="the end date of the certificate",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
UNREADABLE = KnownCause(
    "certificate.unreadable",
    "a certificate cannot be read",
    hint="apply chapter 7, which writes the certificate again",
    command=_CHAPTER_7,
    source="the content of the certificate's file",
)
FOREIGN = KnownCause(
    "certificate.of-another-registry",
    "a certificate that the site's registry does not need is or will soon be unusable",
    hint="replace the file if images are still pulled from its registry, or remove it; Docker needs no restart",
    source="Docker 1.11.2, 'Using certificates for repository client verification'",
    kind=Kind.RISK,
)


@host_rule(Area.DOCKER, "trusted certificates", EXPIRED, UNREADABLE)
def of_docker(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find unusable certificates among those by which Docker trusts the site's registry."""
    return _find_unusable(cluster, host, _list_trusted_files(host))


@host_rule(Area.REGISTRY, "its certificate", EXPIRED, UNREADABLE)
def of_registry(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find that the certificate which chapter 7 has installed is unusable."""
    return _find_unusable(cluster, host, [CERTIFICATE_FILE])


@host_rule(Area.HOST, "expiry of certificates", EXPIRES, FOREIGN, foresees=True)
def expiry(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding | Gauge]:
    """Yield a gauge for each certificate, and a finding if it expires soon, or is unusable and of another registry."""
    limit = cluster.limits.certificate_days
    for certificate in _read_certificates(cluster, host, [CERTIFICATE_FILE, *_list_trusted_files(host)]):
        severity = Severity.OK
        if certificate.days <= 0:
            severity = Severity.PROBLEM
        elif certificate.days <= limit:
            severity = Severity.WARNING
        if severity is not Severity.OK and not _is_in_use(cluster.site, certificate.path):
            yield FOREIGN.finding(host.name, str(certificate), severity=severity)
        elif severity is Severity.WARNING:
            yield EXPIRES.finding(host.name, str(certificate))
        yield Gauge(host.name, certificate.path, certificate.state, share_of(limit, certificate.days), severity)


@dataclass(frozen=True)
class _Certificate:
    """A file of certificates. `days`: for how long all of them stay valid; 0 if one has expired or is unreadable."""

    path: str
    state: str
    days: float = 0.0
    is_readable: bool = True

    def __str__(self) -> str:
        return f"{self.path} {self.state}"


def _list_trusted_files(host: HostFacts) -> list[str]:
    return [file.path for file in matching_files(host, f"{CERTIFICATES}/*/*.crt")]


def _is_in_use(site: Site, path: str) -> bool:
    is_own = path == CERTIFICATE_FILE or path.startswith(f"{CERTIFICATES}/{site.registry_address}/")
    return is_own and site.registry.security == "tls"


def _find_unusable(cluster: ExaminedCluster, host: HostFacts, paths: Sequence[str]) -> Iterator[Finding]:
    """Yield a finding for each of `paths` that the site's TLS registry needs, and that is expired or unreadable."""
    for certificate in _read_certificates(cluster, host, [path for path in paths if _is_in_use(cluster.site, path)]):
        if not certificate.days:
            cause = EXPIRED if certificate.is_readable else UNREADABLE
            yield cause.finding(host.name, str(certificate))


def _read_certificates(cluster: ExaminedCluster, host: HostFacts, paths: Sequence[str]) -> Iterator[_Certificate]:
    """Yield each existing file of `paths` with its earliest expiry, or with the reason why it is unreadable."""
    for file in (file for file in host.existing(map(FileText, paths)) if file.kind == "file"):
        try:
            expires = min(item.not_valid_after_utc for item in x509.load_pem_x509_certificates(file.data))
        except ValueError as error:
            yield _Certificate(file.path, f"cannot be read: {error}", is_readable=False)
        else:
            days = max(0.0, (expires.timestamp() - cluster.time) / DAY)
            yield _Certificate(file.path, f"expires on {expires:%Y-%m-%d}", days)
