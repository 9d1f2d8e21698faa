"""Load and validate `decisions.yml`, and build its commented template. Only the first export writes that file."""

import ipaddress
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, ValidationError

from runbook.errors import ParameterError
from runbook.export.yaml_text import scalar
from runbook.site import yaml_source
from runbook.site.errors import did_you_mean, record_errors
from runbook.site.schema import Parameters
from runbook.site.source import Location, ParameterFile, read_text
from runbook.site.values import refusal

FILE = "decisions.yml"
LONGEST_NAME = 48
"""A StatefulSet's name has at most 52 characters, and a label's value 63; suffixes need the rest."""

_PART = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_REPOSITORY = rf"(?:[A-Za-z0-9][A-Za-z0-9.-]*(?::[0-9]+)?/)?{_PART}(?:/{_PART})*"
IMAGE = re.compile(rf"{_REPOSITORY}(?::\w[\w.-]{{0,127}})?(?:@sha256:[0-9a-f]{{64}})?", re.ASCII)
"""A reference to an image (source: the package `reference` of distribution)."""

_OF_KUBERNETES = ("namespace", "namespaces", "storage_class", "ingress_class", "pull_secret", "nodes", "node_labels")
_OF_KUBERNETES_NETWORK = ("old_names", "cluster_domain", "tls", "gateway_class", "ingress_controller")
_OF_KUBERNETES_APPS = ("service_type", "ingress", "update", "run_on")


def _require_pattern(pattern: str, noun: str, example: str) -> AfterValidator:
    """Return a validator that refuses a text unless it matches `pattern`."""

    def validate(text: str) -> str:
        if not re.fullmatch(pattern, text, re.ASCII):
            raise refusal(f"not {noun}", f"write it like {example}")
        return text

    return AfterValidator(validate)


_Image = Annotated[str, _require_pattern(IMAGE.pattern, "a reference to an image", "registry.example.org/base:1.0")]
_Prefix = Annotated[str, _require_pattern(r"[\w.-]+(:\d+)?(/[a-z0-9._-]+)*", "a registry", "registry.example.org/team")]
_Label = Annotated[str, _require_pattern(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", "a DNS label", "shop-2")]
_Domain = Annotated[
    str, _require_pattern(r"(?=.{1,63}$)[a-z0-9]+([.-]+[a-z0-9]+)*", "a DNS name", "worker-1.example.org")
]
_Name = Annotated[
    str, _require_pattern(rf"(?=.{{1,{LONGEST_NAME}}}$)[a-z][a-z0-9]*(-[a-z0-9]+)*", "a short DNS label", "shop-2")
]
_Directory = Annotated[str, _require_pattern(r"/[^\x00-\x1f]*", "an absolute path", "/srv/app")]
_OldText = Annotated[str, _require_pattern(r"[^\x00]*[^\x00\s][^\x00]*", "a text to replace", "db.marathon.mesos")]
_NewText = Annotated[str, _require_pattern(r"[^\x00]*", "a text without NUL", "db")]
_User = Annotated[
    str, BeforeValidator(str), _require_pattern(r"[0-9]{1,9}(:[0-9]{1,9})?", "a numeric user", '"1000:1000"')
]
_Port = Annotated[int, Field(strict=True, ge=1, le=65535)]
_LABEL_NAME = r"(?:(?=[^/]{1,253}/)[a-z0-9]+(?:(?:\.|-+)[a-z0-9]+)*/)?[A-Za-z0-9](?:[\w.-]{0,61}[A-Za-z0-9])?"
_NodeLabel = Annotated[str, _require_pattern(_LABEL_NAME, "the name of a label", "topology.kubernetes.io/zone")]


def _parse_any_or_list(value: object) -> object:
    """Return () for `any`, and a list of nodes unchanged. Refuse any other text, and an empty value."""
    if value == "any":
        return ()
    if not value or isinstance(value, str):
        raise refusal("expected `any` or a list of nodes", "write it like [worker-1, worker-2]")
    return value


_Nodes = Annotated[tuple[_Domain, ...], BeforeValidator(_parse_any_or_list)]


def _validate_certificates(value: object) -> object:
    """Return the value of `tls` if it is valid. Otherwise raise one error, instead of one for each of its forms."""
    by_host = value if isinstance(value, dict) else {"*": value}
    names = [*(host for host in by_host if host != "*"), *by_host.values()]
    are_names = all(isinstance(name, str) and re.fullmatch(_DNS_NAME, name) for name in names)
    if value is not False and not (are_names and 0 < len(by_host) < 64):  # a Gateway has at most 64 listeners
        hint = 'write it like shop-tls, or {shop.example.org: shop-tls, "*": other-tls} with at most 63 hosts'
        raise refusal("expected the name of a Secret, a mapping from hosts to Secrets, or false", hint)
    return value


def is_reachable(text: str) -> bool:
    """Whether a text is an IPv4 address at which a container can reach another host."""
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_link_local or address.is_unspecified or address.is_multicast)


def _require_reachable(text: str) -> str:
    """Return `text` if it is the IPv4 address of another host; otherwise raise a validation error."""
    if not is_reachable(text):
        raise refusal("not the IPv4 address of another host", "write it like 192.0.2.10")
    return text


_DNS_NAME = r"(?=.{1,253}$)(?:\*\.)?[a-z0-9]+(?:(?:\.|-+)[a-z0-9]+)*"
_Certificates = Annotated[Literal[False] | str | dict[str, str], BeforeValidator(_validate_certificates)]


class CommonDecisions(Parameters):
    """The decisions that can apply to all apps. `_TEMPLATE` describes them."""

    host_network: bool | None = None
    service_type: Literal["ClusterIP", "NodePort", "LoadBalancer"] | None = None
    user: _User | None = None
    stays: bool | None = None
    replace: dict[_OldText, _NewText] = Field(default_factory=dict)
    plain: tuple[str, ...] = ()
    secret: tuple[str, ...] = ()
    accept: tuple[str, ...] = ()


class AppDecisions(CommonDecisions):
    """The decisions for one app. `_TEMPLATE` describes them."""

    name: _Name | None = None
    image: _Image | None = None
    ingress: bool | None = None
    working_directory: _Directory | None = None
    ports: tuple[_Port, ...] | None = None
    may_be_empty: tuple[str, ...] = ()
    volumes: dict[_Directory, Literal["scratch", "node", "image"]] = Field(default_factory=dict)
    secret_files: tuple[_Directory, ...] = ()
    update: Literal["recreate", "stop-first", "start-first"] | None = None
    run_on: _Nodes | None = None
    """Empty for `any`."""
    skip: bool = False


_UNDECIDED = AppDecisions()


class Decisions(Parameters):
    """The decisions for an export. `_TEMPLATE` describes them."""

    base_image: _Image | None = None
    fetch_image: _Image = "alpine:3.21"
    registries: dict[_Prefix, _Prefix] = Field(default_factory=dict)
    namespace: _Label | None = None
    namespaces: dict[str, _Label] = Field(default_factory=dict)
    storage_class: _Domain | None = None
    ingress_class: _Domain | None = None
    ingress_controller: Literal["traefik", "ingress-nginx"] | None = None
    gateway_class: _Domain | None = None
    tls: _Certificates | None = None
    old_names: bool | None = None
    cluster_domain: _Domain | None = None
    balancers: dict[str, Annotated[str, AfterValidator(_require_reachable)]] = Field(default_factory=dict)
    pull_secret: _Domain | None = None
    nodes: dict[str, _Domain] = Field(default_factory=dict)
    node_labels: dict[str, _NodeLabel] = Field(default_factory=dict)
    all_apps: CommonDecisions = CommonDecisions()
    apps: dict[str, AppDecisions | None] = Field(default_factory=dict)

    def own(self, id: str) -> AppDecisions:
        return self.apps.get(id) or _UNDECIDED

    def of(self, id: str) -> AppDecisions:
        """Return the decisions for an app: those for all apps and its own, which take precedence."""
        own, common = self.own(id), self.all_apps
        merged = {
            "host_network": common.host_network if own.host_network is None else own.host_network,
            "service_type": own.service_type or common.service_type,
            "stays": common.stays if own.stays is None else own.stays,
            "user": own.user or common.user,
            "replace": {**common.replace, **own.replace},
            "plain": (*own.plain, *(name for name in common.plain if name not in own.secret)),
            "secret": (*own.secret, *(name for name in common.secret if name not in own.plain)),
            "accept": (*own.accept, *common.accept),
        }
        return own.model_copy(update=merged)

    def certificate_of(self, host: str) -> str:
        """Return the Secret with the certificate of a virtual host; an empty text if none is decided."""
        if isinstance(self.tls, dict):
            return self.tls.get(host, self.tls.get("*", ""))
        return self.tls or ""

    def namespace_of(self, id: str) -> str | None:
        """Return the namespace of the app itself or of its innermost group that has one, else the general one."""
        while id and id not in self.namespaces:
            id = id.rpartition("/")[0]
        return self.namespaces.get(id, self.namespace)


def load(path: Path, target: str, apps: Collection[str]) -> Decisions:
    """Read a file of decisions. `apps` has the ids of all apps.

    Raises ParameterError, also for a decision that would have no effect: on an unknown app, or for the other target.
    """
    file = yaml_source.parse(read_text(path), path, may_be_empty=True)
    given = {key: value for key, value in file.data.items() if value is not None or key not in Decisions.model_fields}
    try:
        decisions = Decisions.model_validate(given, context=file)
    except ValidationError as error:
        record_errors(error, file, Decisions)
    else:
        _refuse_ineffective(decisions, file, target, apps)
        _refuse_conflicts(decisions, file, target)
    if file.problems:
        raise ParameterError(file.problems)
    return decisions


def _refuse_ineffective(decisions: Decisions, file: ParameterFile, target: str, apps: Collection[str]) -> None:
    """Add a problem to `file` for each decision that names an unknown app, or that does not apply to the target."""

    def unknown(place: Location, noun: str, name: str) -> None:
        file.refuse(
            place, f"the source has no such {noun}", did_you_mean(name, sorted(apps)) or "copy it from the report"
        )

    for id in decisions.namespaces:
        if not any(f"{app}/".startswith(f"{id}/") for app in apps) or not id:
            unknown(("namespaces", id), "app or group", id)
    for id in decisions.apps:
        if id not in apps:
            unknown(("apps", id), "app", id)
    places: list[Location] = [(key,) for key in _OF_KUBERNETES if getattr(decisions, key, None)]
    for id in decisions.apps:
        places += [("apps", id, key) for key in _OF_KUBERNETES_APPS if getattr(decisions.own(id), key) is not None]
    places += [(key,) for key in _OF_KUBERNETES_NETWORK if getattr(decisions, key) is not None]
    if decisions.all_apps.service_type:
        places.append(("all_apps", "service_type"))
    for place in places if target == "compose" else ():
        file.refuse(place, "has no effect on Compose", "remove it")


def _refuse_conflicts(decisions: Decisions, file: ParameterFile, target: str) -> None:
    """Add a problem to `file` for each decision that contradicts another, or that needs one which is missing."""
    for id, own in decisions.apps.items():
        if own and own.skip and own.stays:
            file.refuse(("apps", id, "stays"), "has no effect on a skipped app", "remove `skip` or `stays`")
    if target != "kubernetes":
        return
    for key in ("ingress_class", "ingress_controller"):
        if decisions.gateway_class and getattr(decisions, key):
            file.refuse((key,), "has no effect with `gateway_class`", "remove one of them")
    if decisions.cluster_domain and not decisions.old_names:
        file.refuse(("cluster_domain",), "has no effect without `old_names`", "remove it")
    needs_namespace = {
        "old_names": decisions.old_names,
        "ingress_controller": decisions.ingress_controller == "traefik",
        "gateway_class": decisions.gateway_class and decisions.namespaces,
    }
    for key, is_needed in needs_namespace.items():
        if is_needed and not decisions.namespace:
            file.refuse((key,), "its files must name the namespace of each app", "also decide `namespace`")


def template(
    target: str,
    without_image: Sequence[str],
    registries: Sequence[str],
    hosts: Sequence[str],
    proposals: Mapping[str, str],
) -> str:
    """Return the text of a new `decisions.yml`: every decision as a comment, with examples from these apps."""
    nodes = "".join(
        _format_examples([host], f"worker-{number}") for number, host in enumerate(hosts or ["192.0.2.1"], 1)
    )
    return _TEMPLATE.format(
        without_image="".join(f"#   {id}\n" for id in without_image),
        registries=_format_examples(registries or ["old.example.org:5000"], "registry.example.org/team"),
        kubernetes=_KUBERNETES.format(hosts=nodes) if target == "kubernetes" else "",
        all_apps="".join(f"#{line}\n" for line in replacing(proposals).splitlines()),
        ingress=_INGRESS + _PLACEMENT if target == "kubernetes" else "",
        common="host_network, service_type" if target == "kubernetes" else "host_network",
        service_type=_SERVICE_TYPE if target == "kubernetes" else "",
    )


def replacing(texts: Mapping[str, str]) -> str:
    """Return the YAML text of an `all_apps.replace` decision with these replacements."""
    entries = "".join(f"\n    {scalar(old)}: {scalar(new)}" for old, new in texts.items())
    return f"all_apps:\n  replace:{entries or ' {}'}\n"


def _format_examples(keys: Sequence[str], value: str) -> str:
    return "".join(f"#  {scalar(key)}: {value}\n" for key in keys)


_TEMPLATE = """\
# Decisions for `runbook export`. Remove the # before a key, set its value, and repeat the export.
# The export never changes this file. Write no secret into it.

# The image for apps that ran directly on a slave. It needs /bin/sh and every program that they call.
{without_image}#base_image: registry.example.org/base:1.0

# The image that fetches URIs, and fills and checks volumes. It needs the programs of BusyBox, and runs as root.
#fetch_image: alpine:3.21

# Where images move: the beginning of the old reference, and what replaces it. Copy the images yourself.
#registries:
{registries}
# To move one app at a time, decide `stays: true` for all apps, and `stays: false` for each that has moved.
# The new side reaches the others through marathon-lb: its address for each HAPROXY_GROUP, or for "*".
#balancers:
#  internal: 192.0.2.10

{kubernetes}# All apps at once: replace, accept, plain, secret, user, stays, {common}.
# An app's own decision takes precedence.
# `replace` has old texts with their successors; the report proposes those that it knows.
# `accept` has the causes of remarks that you have dealt with, as the report names them. It changes no app.
{all_apps}#  accept: []

# Single apps, by their ids. Fields are named as in the report.
#apps:
#  /shop/web:
#    name: web                        # instead of the name that is derived from the id
#    image: registry.example.org/web:2
#    host_network: false              # true: use the network of the host
{service_type}#    skip: false                      # true: leave the app out
#    plain: [env.TOKEN_LIFETIME]      # fields that only look like secrets
#    secret: [env.LICENCE]            # fields that are secrets, and do not look so
#    accept: [no-equivalent]          # causes or fields; the app is ready when no remark is open

# Further keys of a single app, for which a remark may ask:
# replace: {{db.marathon.mesos: db}}    old texts with their successors
# stays: true                         it still runs on Marathon; false: it has moved
# ports: [80]                         the ports on which the program really listens
# user: "1000:1000"                   the numbers of the user and group as which it runs
# working_directory: /srv/app         the directory in which it starts
# may_be_empty: [/var/log/web]        volumes, by their path in the container, with which it may start empty
# volumes: {{/var/log/web: scratch}}    not moved: scratch begins empty; node and image use the files there
# secret_files: [/certs/site.key]     files that come from secrets, instead of the path of the host that had them
{ingress}"""
_KUBERNETES = """\
# The namespace of all apps, and those of single groups or apps. Without one, kubectl chooses.
#namespace: apps
#namespaces:
#  /shop: shop

# The classes of volume claims and of ingresses. Without one, the default of the cluster applies.
#storage_class: standard
#ingress_class: traefik

# The entrance for virtual hosts. `tls` is the Secret with the certificate, such Secrets by host, or false for no HTTPS.
# For redirects to HTTPS, name the controller of the ingresses: traefik or ingress-nginx.
# For a Gateway with routes instead of ingresses, replace both keys for ingresses by `gateway_class: NAME`.
#tls: site-certificate
#ingress_controller: traefik

# Keep the names of Mesos-DNS and of virtual addresses: you give old-names.conf to CoreDNS. It needs `namespace`.
#old_names: true
#cluster_domain: cluster.local

# The Secret with the login to the registry.
#pull_secret: registry

# The node that succeeds each slave to which an app is bound by a constraint or by its data.
#nodes:
{hosts}
# The label that the nodes have for each attribute in a constraint, with the same values. For example:
# node_labels: {{rack: topology.kubernetes.io/zone}}

"""
_PLACEMENT = """\
# update: recreate                    stop all instances, then start; stop-first, start-first: one at a time
# run_on: [node-a]                    its nodes, or `any`; replaces the slaves that constraints, roles or data chose
"""
_INGRESS = "# ingress: true                       publish its virtual hosts; false: write no Ingress\n"
_SERVICE_TYPE = "#    service_type: ClusterIP          # or NodePort, LoadBalancer\n"
