"""Whether the web UI lists the registry; if not, whether its container, its variables or the network is at fault."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from runbook._util.concurrency import run_concurrently
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule, logged
from runbook.cluster.causes.gaps import note
from runbook.cluster.cluster import question
from runbook.engine.checks import CheckOutcome
from runbook.errors import ServiceError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.replies import HttpReply
from runbook.secrets import Secret
from runbook.services.common.precautions import RESTART_DOCKER
from runbook.services.docker.rules.published import blocked
from runbook.services.registry.client import Registry
from runbook.services.registry.rules.served import APPLY, CAUSES, ServedPort, complaint, log_since_start
from runbook.services.registry.rules.server import failure
from runbook.services.registry_web.checks import NEEDS_PAGES, compare
from runbook.services.registry_web.client import PAGES, TIMEOUTS, read_listing, web_ui
from runbook.services.registry_web.steps import DEFAULT, generation_of, queried_address, registry_address, variables
from runbook.site import HostParameters, Site
from runbook.views.findings import Finding, Severity

_JAVA = "OpenJDK's messages; the image runs Tomcat"
_LOG = "docker logs --tail 50 {container}"
_ROUTE = frozenset({"REGISTRY_HOST", "REGISTRY_PORT", "REGISTRY_URL", "REGISTRY_TRUST_ANY_SSL", "REGISTRY_BASIC_AUTH"})
"""The variables that decide whether the web UI reaches the registry."""

OF_JAVA = (
    KnownCause(
        "web-ui.memory",
        "its Java has too little memory",
        hint="free memory on {host}, then run `docker restart {container}`",
        on_host="free -m",
        source=_JAVA,
        pattern=r"java\.lang\.OutOfMemoryError|insufficient memory for the Java Runtime|Could not reserve enough",
    ),
    KnownCause(
        "web-ui.open-files",
        "Docker's limit of open files is too high for its Java",
        hint=f"set LimitNOFILE=1048576 in Docker's unit instead of infinity; then {RESTART_DOCKER}",
        on_host="systemctl cat docker",
        source="DomiStyle/docker-idrac6#53",
        pattern=r"unable to allocate file descriptor table",
    ),
    KnownCause(
        "web-ui.certificate-untrusted",
        "its Java does not trust the registry's certificate",
        hint="in the parameters, choose an image of the web UI of version 0.1.0 or later, and set "
        "registry_web.variables to the word `url`; then apply chapter 8",
        on_host=_LOG,
        source=_JAVA,
        pattern=r"PKIX path (?:building|validation) failed",
    ),
    KnownCause(
        "web-ui.tls-version",
        "its Java and the registry have no version or cipher of TLS in common",
        hint="use the registry console instead, or an image of the web UI with Java 8 or later",
        on_host=_LOG,
        source=_JAVA,
        pattern=r"Received fatal alert: (?:protocol_version|handshake_failure)",
    ),
)
"""The messages in the log of a web UI that ends, or that does not list the registry."""

OTHER_REGISTRY = KnownCause(
    "web-ui.other-registry",
    "its variables name another registry",
    hint="replace {container} with a container whose variables match the parameters",
    command=APPLY,
    source="the 2016 guide, 8.3.4",
)
VARIABLES_IGNORED = KnownCause(
    "web-ui.variables-ignored",
    "its image does not support its variables",
    hint="set registry_web.variables: {generation} in the parameters, then apply chapter 8",
    command=APPLY,
    source="README of mkuchin/docker-registry-web",
)
CUT_OFF = KnownCause(
    "web-ui.registry-unreachable",
    "it cannot reach the registry",
    hint="allow the containers of {host} to reach {address}",
    on_host="iptables -S",
    source="the 2016 guide, 8.3.2",
    kind=Kind.EFFECT,
)
NOT_LISTED = KnownCause(
    "web-ui.not-listed",
    "does not list the registry's repositories",
    hint="read the log of {container}",
    on_host=_LOG,
    source="the 2016 guide, 8.3.2",
    kind=Kind.SYMPTOM,
)


@question
def listings(cluster: ExaminedCluster) -> Mapping[str, CheckOutcome | ServiceError]:
    """Return for each host whether its web UI lists what the registry has, or the error if it does not answer.

    With `cluster.patience`, only the first page is compared. Raises SecretError, and the errors of the registry.
    """
    timeouts = replace(TIMEOUTS, read=cluster.patience or TIMEOUTS.read)

    def ask(host: HostParameters) -> tuple[str, CheckOutcome | ServiceError]:
        try:
            with web_ui(cluster.site, host, timeouts) as endpoint:
                listing = read_listing(endpoint, 1 if cluster.patience else PAGES)
        except ServiceError as error:
            return host.name, error if error.answer is None else CheckOutcome.of_error(error)
        with Registry.of(cluster.site) as registry:
            return host.name, compare(listing, registry)

    def ask_twice_if_unequal(host: HostParameters) -> tuple[str, CheckOutcome | ServiceError]:
        name, answer = ask(host)
        differs = isinstance(answer, CheckOutcome) and not answer.holds and answer.table is not None
        return ask(host) if differs else (name, answer)  # a push may have ended between the two lists

    answers = dict(run_concurrently(ask_twice_if_unequal, cluster.site.having("registry_web")))
    for name, answer in answers.items():
        note(Area.WEB_UI, name, answer)
    return answers


@host_rule(Area.WEB_UI, "container and list", *CAUSES, *OF_JAVA, OTHER_REGISTRY, VARIABLES_IGNORED, CUT_OFF, NOT_LISTED)
def lists(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find why a web UI does not list the registry. If the registry is silent, examine only the web UI's container."""
    site = cluster.site
    served = _describe_service(site, site.host(host.name))
    if failure(cluster):  # the web UI would wait for it too
        yield from served.not_running(host)
        return
    listing = listings(cluster)[host.name]
    if not isinstance(listing, ServiceError) and listing.holds:
        return
    if stopped := list(served.not_running(host)):
        yield from stopped
        return
    container = served.container(host)
    assert container is not None  # or it would not run
    served = replace(served, name=container.name)
    if finding := _find_wrong_variables(site, served, container) or _find_network_fault(site, served, host, container):
        yield finding
    elif isinstance(listing, ServiceError):
        yield from served.explain(host, listing)
    else:
        finding = _explain_wrong_listing(site, served, container, listing.text, log_since_start(host, container))
        yield replace(finding, severity=Severity.WARNING) if listing.hint == NEEDS_PAGES else finding


def _describe_service(site: Site, host: HostParameters) -> ServedPort:
    settings = site.registry_web
    tag = site.images[settings.image].tag if settings.image in site.images else ""
    return ServedPort("web UI", 8, host, settings.container, tag, settings.port, settings.container_port, "/", OF_JAVA)


def _find_wrong_variables(site: Site, served: ServedPort, container: ContainerDetails) -> Finding | None:
    """Return a finding if the container's variables for reaching the registry differ from the parameters."""
    environment = container.environment
    wrong = []
    for name, value in variables(site).items():
        if name not in _ROUTE or environment.get(name) == (value.reveal() if isinstance(value, Secret) else value):
            continue
        current, expected = environment.get(name, "not set"), value
        if isinstance(value, Secret):
            current, expected = "another secret" if name in environment else "not set", "the secret of the parameters"
        wrong.append(f"{name} is {current}, expected {expected}")
    if not wrong:
        return None
    evidence = "; ".join(wrong)
    address = queried_address(environment, site.registry_web.variables)
    if address and address[0] in ("localhost", "127.0.0.1", "::1"):
        evidence += f"; within a container {address[0]} is the container itself"
    return served.finding(OTHER_REGISTRY, evidence)


def _find_network_fault(site: Site, served: ServedPort, host: HostFacts, container: ContainerDetails) -> Finding | None:
    """Return a finding if a request from within the container gets no answer from the registry."""
    if container.inspected.get("NetworkSettings", {}).get("Networks") == {}:  # `explain` names that
        return None
    reply = host.need(HttpReply(*registry_address(site), "/v2/", container.pid))
    if reply.answered:
        return None
    if rules := blocked(host, site.registry.port, site.registry.container_port):
        return rules
    evidence = f"{site.registry_address} answers this machine, but not {container.name}: {reply}"
    return served.finding(
        CUT_OFF, evidence + complaint(log_since_start(host, container)), address=site.registry_address
    )


def _explain_wrong_listing(
    site: Site, served: ServedPort, container: ContainerDetails, text: str, log: list[str]
) -> Finding:
    """Return why a web UI lists the wrong repositories: ignored variables, an error of Java, or an unknown cause."""
    image, generation = container.inspected["Config"]["Image"], site.registry_web.variables
    evidence = text + complaint(log)
    if generation_of(image) not in (None, generation) or f"{DEFAULT[0]}:{DEFAULT[1]}" in evidence:
        other = {"host_port": "url", "url": "host_port"}[generation]
        evidence = f"{image} ignores the variables of `{generation}`: {evidence}"
        return served.finding(VARIABLES_IGNORED, evidence, generation=other)
    if revealed := list(logged(log, OF_JAVA)):
        return served.finding(*revealed[-1])
    return served.finding(NOT_LISTED, evidence)
