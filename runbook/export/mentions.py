"""Find addresses in an app's commands and variables, apply the decision `replace`, and add remarks on dead ones."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from runbook.export.causes import OLD_CLUSTER
from runbook.export.ledger import Cause, Cursor, Harm
from runbook.export.model import AppText, Deployable, EnvVariable, OfInstance

NODE_SERVICE = Cause("node-service", "$HOST or localhost no longer leads to the node", Harm.OUTAGE)
NODE_VARIABLE = "NODE_ADDRESS"

_START = r"(?:(?<![\w.-])|(?<=:-))"  # the second is for ${NAME:-default}
_END = r"(?![\w-]|\.\w)"
_ADDRESS = re.compile(r"(\w[\w-]*(?:\.[\w-]+)*)(:[0-9]+)?")
_OLD_DOMAIN = re.compile(
    r"\.(?:mesos|thisdcos\.(?:directory|global)|weave\.local|(?:service|node|query)(?:\.[\w-]+)?\.consul)\Z"
)
_OF_REGISTRATOR = re.compile(r"SERVICE_(?:[0-9]+_(?:NAME|TAGS)|TAGS|(?:[0-9]+_)?CHECK_(?:HTTP|TCP|SCRIPT|TTL))")
_OF_MESOS = re.compile(r"\$\{?((?:MESOS|LIBPROCESS)_(?!SANDBOX\b|TASK_ID\b)\w+)")
_PORT = r"""["']?(?::| (?=[0-9]{2,5}\b))["']?(?P<port>[0-9]{1,5}\b|\$\{?\w+\}?)"""
_OF_HOST = re.compile(rf"\$\{{?HOST\}}?{_PORT}")
_HOST_SETTING = re.compile(r"""(?<![\w.-])(-[\w.-]++ |[\w.-]++=)["']?(?:\w+://)?\$\{?HOST\b\}?+(?!["']?:)""")
_OF_ITSELF = re.compile(
    r"bind|listen|advert|announce|broadcast|(?:name|\bid|_id).$|^-*(?:.|host|ip|addr|address).$", re.IGNORECASE
)
_BINDS = re.compile(r"""(?:bind|listen)[\w.-]*[ =]["']?(?:\w+://)?\Z""", re.IGNORECASE)
_LOOPBACK = re.compile(rf"{_START}(?:localhost|127\.0\.0\.1|\[::1\]){_END}(?:{_PORT})?")
_DOCKER_BRIDGE = re.compile(rf"{_START}172\.17\.(?:0|42)\.1{_END}")
_NODE_HINT = (
    f"in a command, `replace` the host by ${NODE_VARIABLE}, the address of the node; "
    "elsewhere by the name of a service; or decide `host_network`"
)


@dataclass
class TextRewriter:
    """Applies the `replacements` of one app. Collects its `texts`, and the replacements that were `used`."""

    replacements: Mapping[str, str]
    texts: list[AppText] = field(default_factory=list)
    used: set[str] = field(default_factory=set)

    def public(self, at: Cursor, text: str) -> str:
        """Return the text with the replacements applied, and add it to `texts`, and its replacements to `used`.

        Only whole names match. The longest wins, and no result is replaced again.
        """
        original, present = text, [old for old in self.replacements if old in text]
        if present:
            pattern = "|".join(map(_build_whole_name_pattern, sorted(present, key=len, reverse=True)))
            self.used.update(re.findall(pattern, text))
            text = re.sub(pattern, lambda match: self.replacements[match[0]], text)
        self.texts.append(AppText(text, at, original=original))
        return text

    def secret(self, at: Cursor, text: str) -> None:
        """Add a secret to `texts`, unchanged: the export does not write it, so it cannot replace anything in it."""
        self.texts.append(AppText(text, at, is_secret=True, original=text))


def replacement_of(address: str, text: str, replacements: Mapping[str, str]) -> str:
    """Return what an address in `text` becomes when the replacements are applied."""
    longer = [old for old in replacements if address in old and old in text]
    if longer:
        return replacements[max(longer, key=len)]
    host, colon, port = address.partition(":")
    return replacements.get(host, host) + colon + port


def _build_whole_name_pattern(name: str) -> str:
    """Return a regular expression that matches `name`, but not as a part of a longer host name."""
    start = _START if re.match(r"\w", name) else ""
    end = _END if re.search(r"\w\Z", name) else ""
    return start + re.escape(name) + end


def addresses_in(text: str) -> list[tuple[str, str]]:
    """Return all words of a text that may be hosts, each with `:PORT` or an empty text."""
    return _ADDRESS.findall(text)


def old_addresses(text: str, old_hosts: Collection[str]) -> list[tuple[str, str]]:
    """Return the hosts of the old cluster in a text, each with `:PORT` or an empty text."""
    return [(host, port) for host, port in addresses_in(text) if _is_old_host(host.lower(), port, old_hosts)]


def _is_old_host(host: str, port: str, old_hosts: Collection[str]) -> bool:
    """Return whether a host is in `old_hosts`, or has a domain of Mesos-DNS, DC/OS, Weave or Consul."""
    is_short = bool(port) and host.endswith(".marathon")  # the slaves had the search domain `mesos`
    return host in old_hosts or is_short or bool(_OLD_DOMAIN.search(host))


def uses(text: str, variable: str) -> bool:
    """Whether a text refers to a variable of the environment."""
    return variable in re.findall(r"\$\{?(\w+)", text)


def report_old_cluster(workload: Deployable) -> None:
    """Add a remark on each setting that names a variable or directory of Mesos, or Registrator."""
    registered = [text.at for text in workload.texts if _OF_REGISTRATOR.fullmatch(str(text.at.location[-1]))]
    for at in registered[:1]:
        reason = "a setting of Registrator, which announced the app from its slave; nothing announces the successor"
        at.approximated(reason, "give its clients the new address", OLD_CLUSTER)
    for text in workload.texts:
        names = {f"${name}" for name in _OF_MESOS.findall(text.value)}
        if "/opt/mesosphere" in text.value:
            names.add("/opt/mesosphere")
        if "zk://" in text.value and "/mesos" in text.value:
            names.add("the ZooKeeper of Mesos")
        if names:
            report_names(text, names, "`replace` it by its successor")


def report_names(text: AppText, names: Collection[str], hint: str) -> None:
    """Add a remark that a setting contains these names of the old cluster. Those in a secret are not quoted."""
    if text.is_secret:
        reason = "the secret refers to the old cluster"
        text.at.approximated(reason, "put the successor into the secret when you create it", OLD_CLUSTER)
    else:
        text.at.approximated(f"refers to the old cluster: {', '.join(sorted(names))}", hint, OLD_CLUSTER)


def provide_node_address(workload: Deployable) -> None:
    """Add $NODE_ADDRESS to all containers if a setting refers to it, with a remark if no shell expands it there."""
    for text in workload.texts:
        if not uses(text.value, NODE_VARIABLE):
            continue
        for container in workload.containers:
            container.environment.setdefault(NODE_VARIABLE, EnvVariable(OfInstance.NODE))
        if not text.is_check and text.at.location[-1] not in ("cmd", "shell"):
            reason = f"only a shell expands ${NODE_VARIABLE}"
            text.at.approximated(reason, "check that the program passes this text to one", NODE_SERVICE)


def report_node_services(workload: Deployable) -> None:
    """Add a remark on each setting that reached another program on the slave, through $HOST or localhost."""
    own_ports = {str(port.number) for port in workload.ports}
    remapped_ports = {
        str(port.number) for port in workload.ports if port.is_published and port.old_number != port.number
    }
    variables = {name: item.value for one in workload.containers for name, item in one.environment.items()}
    for text in workload.texts:
        if str(text.at.location[-1]).lower() == "no_proxy":
            continue
        is_fetched = not {"uris", "fetch", "artifacts"}.isdisjoint(text.at.location)  # by the slave, in any mode
        matches = list(_OF_HOST.finditer(text.value)) if variables.get("HOST") is OfInstance.ADDRESS else []
        if workload.on_host_network.value or is_fetched:
            matches += _LOOPBACK.finditer(text.value)
        slave_addresses = set(_DOCKER_BRIDGE.findall(text.value))
        if variables.get("HOST") is OfInstance.ADDRESS and not text.is_check:
            slave_addresses |= {
                f"{name}$HOST" for name in _HOST_SETTING.findall(text.value) if not _OF_ITSELF.search(name)
            }
        for match in matches:
            port = match["port"] or ""
            # A port that the export chose may by chance have the number of another program's.
            by_chance = any(other.is_assigned and str(other.number) == port for other in workload.ports)
            is_own = variables.get(port.strip("${}"), port) in own_ports and not by_chance
            if match.re is _LOOPBACK and _BINDS.search(text.value, max(0, match.start() - 60), match.start()):
                is_own = False  # its clients were on the slave
            if match.re is _OF_HOST and port in remapped_ports:
                is_own = False
            if is_fetched or not (is_own or (text.is_check and not port)):
                slave_addresses.add(match[0])
        if slave_addresses:
            subject = "an address in the secret" if text.is_secret else ", ".join(sorted(slave_addresses))
            text.at.approximated(f"{subject} led to the slave, and does not lead to the node", _NODE_HINT, NODE_SERVICE)
