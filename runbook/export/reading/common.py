"""Read the fields that apps and pods share. Each reader records what it reads in the definition's ledger.

Sources: Marathon's RAML types of 1.4 to 1.11, `AppDefinition.scala` of 1.1.1, `TaskBuilder.scala`,
`EnvironmentHelper.scala` and `Constraints.scala`; Mesos' `src/launcher/fetcher.cpp`.
"""

import itertools
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from runbook.export.causes import (
    ADDRESS,
    CHECK,
    NO_EQUIVALENT,
    OLD_CLUSTER,
)
from runbook.export.decisions import IMAGE, AppDecisions
from runbook.export.ledger import Cause, Cursor, Harm, Need
from runbook.export.mentions import TextRewriter
from runbook.export.model import (
    SANDBOX,
    AppPort,
    EnvVariable,
    Executable,
    FetchedFile,
    HealthProbe,
    ImageFacts,
    OfInstance,
    Pieces,
    PlacementRule,
    SecretKey,
    Sourced,
    VirtualAddress,
)
from runbook.export.reading.balancers import port_number
from runbook.export.reading.known_secrets import KnownSecrets
from runbook.export.reading.listening import PortFinder
from runbook.export.reading.unmatched import network_policy
from runbook.secrets import literals
from runbook.secrets.masking import Span
from runbook.secrets.words import is_secret_pair

SECRET = Cause("secret", "A literal secret became a reference", Harm.NONE, Need.NOTHING)
NOT_FETCHED = Cause("not-fetched", "A file is not fetched", Harm.OUTAGE)
LOGIN = Cause("registry-login", "The image needs a login to its registry", Harm.OUTAGE)

_VIP = re.compile(r"(?i:vip)(?:_?[0-9]+)?")
_ANNOUNCES = re.compile(r"DCOS_SERVICE_PORT_INDEX|consul|urlprefix-.*")
_URI = re.compile(r"(?:https?|ftp)://[^\s/<>{}]+(/[^\s?#]*)?(?:[?#]\S*)?")
_OPERATORS = ("UNIQUE", "CLUSTER", "GROUP_BY", "LIKE", "UNLIKE", "MAX_PER", "IS")
_OTHER_PROTOCOLS = ("udp", "udp,tcp", "tcp,udp")
_LONGEST_LINE = 1000  # terminals cut a longer input
_DAY = 86_400


@dataclass
class DefinitionReader:
    """Reads the parts of one definition, and collects its secrets.

    `all_secrets`: see `known_secrets.shared`. `images`: what is known of images, by reference.
    `has_login`: whether `pull_secret` is decided.
    """

    root: Cursor
    decided: AppDecisions
    all_secrets: Mapping[str, str]
    finder: PortFinder
    images: Mapping[str, ImageFacts]
    has_login: bool
    networks: dict[str, Cursor] = field(default_factory=dict)
    secrets: dict[str, SecretKey] = field(default_factory=dict)
    examined: set[str] = field(default_factory=set)
    """The fields that were searched for secrets, if the decisions name any."""

    def __post_init__(self) -> None:
        """Set up the text replacements and the known secrets, and record the field `secrets` in the ledger."""
        self.rewriter = TextRewriter(self.decided.replace)
        self._known = KnownSecrets(self.root.ledger.data, self.decided, self.all_secrets)
        self._sources = {name: item["source"].text() for name, item in self.root["secrets"].pairs()}
        self.root["secrets"].mapped("the list of secrets to create, as far as the app uses them")

    # texts

    def pieces(self, at: Cursor, earlier: Sequence[str] | None = None) -> Pieces:
        """Split a command into text, with `replace` applied, and secret references, which are added to `secrets`."""
        text, done = at.text(), 0
        pieces: list[str | SecretKey] = []
        spans = self._find_secret_spans(at, text, earlier=earlier)
        for index, (start, end) in enumerate(spans):
            self.rewriter.secret(at, text[start:end])
            secret = self._add_literal_secret(at, f"SECRET_{at.name}_{index + 1}".upper(), text, spans, index)
            punctuation = "".join(sorted({char for char in text[start:end] if not char.isalnum()}))
            pieces += [
                self.rewriter.public(at, text[done:start]),
                replace(secret, punctuation=punctuation),
            ]
            done = end
        return (*pieces, self.rewriter.public(at, text[done:]))

    def shell(self, at: Cursor) -> Sourced[list[Pieces]]:
        """Return the entrypoint `/bin/sh -c COMMAND`. Secrets in the command are added to `secrets`."""
        return Sourced([("/bin/sh",), ("-c",), self.pieces(at)], at)

    def argv(self, at: Cursor) -> Sourced[list[Pieces]]:
        """Return a list of arguments. Secrets in them are added to `secrets`."""
        items = at.each()
        words = [item.text() for item in items]
        return Sourced([self.pieces(item, words[:index]) for index, item in enumerate(items)], at)

    def is_public(self, at: Cursor, text: str, name: str = "") -> bool:
        """Return whether a text has no secret. If it has one, refuse its field, which cannot refer to secrets."""
        if found := self._find_secret_spans(at, text, name):
            at.refused(
                "contains a secret, which cannot be referenced here",
                f"set it by hand; {_format_plain_hint(at)}",
                NO_EQUIVALENT,
            )
        return not found

    def stored_secret(self, at: Cursor, key: str) -> SecretKey:
        """Add a secret of Marathon's secret store to `secrets`, and return its reference."""
        name = at.text()
        content = f"the secret {self._sources.get(name) or name} of Marathon's secret store"
        return self._add_secret(key, content, content)

    def _find_secret_spans(
        self, at: Cursor, text: str, name: str = "", earlier: Sequence[str] | None = None
    ) -> list[Span]:
        """Return where a text has secrets. The decisions `plain` and `secret` win, and add the field to `examined`."""
        if self.decided.plain or self.decided.secret:
            self.examined.add(at.name)
            if at.name in (*self.decided.plain, *self.decided.secret):
                return [(0, len(text))] if at.name in self.decided.secret else []
        if is_secret_pair(name, text):
            return [(0, len(text))]
        return literals.spans(text, self._known.find(text), earlier)

    def _add_literal_secret(
        self, at: Cursor, key: str, text: str, spans: Sequence[Span] = (), index: int = 0
    ) -> SecretKey:
        """Add all of `text`, or one of its `spans`, to `secrets`, with a remark in the ledger. Return its reference."""
        hint = "create the secret; if it is not a secret, list the field under `plain`"
        at.approximated("a literal secret, replaced by a reference", hint, SECRET)
        start, end = spans[index] if spans else (0, len(text))
        value = text[start:end]
        content = description = f"the value of {at.name}"
        if value != text:
            content = f"characters {start + 1} to {end} of {at.name}"
            description = f"<VALUE> in {at.name}: {literals.excerpt(text, spans, index)}"
        for span, origin in self._known.find(value).items():
            if at.name not in origin.split():
                description += f" ({'the same as' if span == (0, len(value)) else 'all of it; it contains'} {origin})"
                break
        return self._add_secret(
            key, content, description, is_long=not value.isprintable() or len(value) > _LONGEST_LINE
        )

    def _add_secret(self, name: str, content: str, description: str, is_long: bool = False) -> SecretKey:
        """Add a secret to `secrets` under an unused variable name that is derived from `name`, and return it."""
        name = re.sub(r"[^A-Za-z0-9]+", "_", name).strip("_")[:200] or "SECRET"
        names = itertools.chain([name], (f"{name}_{number}" for number in itertools.count(2)))
        key = next(key for key in names if key.upper() not in self.secrets)
        return self.secrets.setdefault(key.upper(), SecretKey(key, content, description, is_long))

    # parts

    def variables(self, at: Cursor) -> dict[str, EnvVariable]:
        """Return the variables of an `env` object. Secrets among them are added to `secrets`."""
        variables = {}
        for name, item in at.pairs():
            if isinstance(item.value, dict):
                variables[name] = EnvVariable(self.stored_secret(item["secret"], name), item)
            else:
                variables[name] = self.variable(name, item.word(), item)
        return variables

    def variable(self, name: str, text: str, at: Cursor) -> EnvVariable:
        """Return a variable with `replace` applied. If it contains a secret, all of its value goes to `secrets`."""
        if self._find_secret_spans(at, text, name):
            self.rewriter.secret(at, text)
            return EnvVariable(self._add_literal_secret(at, name, text), at)
        return EnvVariable(self.rewriter.public(at, text), at)

    def labels(self, at: Cursor) -> dict[str, Sourced[str]]:
        """Return the labels with `replace` applied; refuse secrets. Add remarks on frameworks and discovery."""
        labels = {name: Sourced(item.word(), item) for name, item in at.pairs()}
        if (framework := labels.get("DCOS_PACKAGE_FRAMEWORK_NAME")) is not None:
            framework.at.approximated("the app is a Mesos framework", "replace it: it needs Mesos", OLD_CLUSTER)
        for name in filter(_ANNOUNCES.fullmatch, labels):
            reason = "Admin Router or Consul found the app by this label; nothing announces the successor"
            labels[name].at.approximated(reason, "give its clients the new address", OLD_CLUSTER)
        return {
            name: Sourced(self.rewriter.public(label.at, label.value), label.at)
            for name, label in labels.items()
            if self.is_public(label.at, label.value, name)
        }

    def port(self, at: Cursor, number: int, on_host: int, service: int) -> AppPort:
        """Return a port with these numbers and its entry's protocols, name and VIPs. Other labels are refused."""
        protocol = at["protocol"]
        if isinstance(protocol.value, list):  # a pod may name any protocol, such as http
            protocol_names = {"udp" if word.text().lower() == "udp" else "tcp" for word in protocol.each()}
        else:
            protocol_names = set(protocol.choice("tcp", *_OTHER_PROTOCOLS).split(","))
        at["networkNames"].whole().mapped("the one network of the target")
        labels = [(name, label) for name, label in at["labels"].pairs() if self.is_public(label, label.word(), name)]
        virtual = tuple(address for name, label in labels for address in _read_virtual_address(name, label))
        protocols = tuple(sorted(protocol_names or {"tcp"}))
        return AppPort(number, protocols, at["name"].text(), on_host, service, virtual, at, is_assigned=not number)

    def login(self, at: Cursor) -> None:
        """Record a registry login in the ledger: as replaced if `pull_secret` is decided, otherwise as refused."""
        if at and self.has_login:
            at.whole().mapped("replaced by `pull_secret`")
        elif at:
            hint = "decide `pull_secret` for Kubernetes; for Compose, run `docker login`"
            at.whole().refused("the login to a registry", hint, LOGIN)

    def probe(
        self, at: Cursor, kind: Literal["http", "https", "tcp", "command"], port: int, path: Cursor, command: Pieces
    ) -> list[HealthProbe]:
        """Return a health check with its timings. If it is unusable, refuse it in the ledger, and return []."""
        interval, timeout = at["intervalSeconds"].integer(60, _DAY), at["timeoutSeconds"].integer(20, _DAY)
        grace, delay = at["gracePeriodSeconds"].integer(300, 365 * _DAY), at["delaySeconds"].integer(0, _DAY)
        failures, url = at["maxConsecutiveFailures"].integer(3, 10_000), "/" + path.text().removeprefix("/")
        if kind != "command" and not port:
            at.refused("the check names no port of the app", "correct the port of the check", CHECK)
        elif kind == "command" and not any(command):
            at.refused("the check has no command", "correct the check", CHECK)
        elif not self.is_public(path, url):
            at.refused("the path of the check contains a secret", "write the check by hand", CHECK)
        else:
            url = self.rewriter.public(path, url)
            return [HealthProbe(kind, port, url, command, interval or 1, timeout or 1, at, grace, failures, delay)]
        return []

    def download(self, at: Cursor) -> list[FetchedFile]:
        """Return the file of an item of `fetch`, `artifacts` or `uris`; [] if it is refused or is a registry login.

        A URL with a secret is added to `secrets`.
        """
        where, file, extract, executable = at, "", True, False
        if isinstance(at.value, dict):
            where, file = at["uri"], at["destPath"].text() or at["outputFile"].text()
            extract, executable = at["extract"].flag(True), at["executable"].flag()
            at["cache"].flag()
            at["cache"].mapped("the file is fetched at every start")
        uri = where.text()
        if where is at and uri.endswith(".gz") and not uri.endswith(".tar.gz"):
            extract = False  # for `uris`, Marathon's `FetchUri.isExtract` decides
        if "?" in uri and not file:
            reason = (
                "the file is named without the query of its URL; Mesos kept that in the name, and did not unpack it"
            )
            where.approximated(reason, "check under which name the app opens it", NO_EQUIVALENT)
        match = _URI.fullmatch(uri)
        file = posixpath.normpath(file or posixpath.basename(match[1] or "" if match else "") or "index.html")
        if re.search(r"(?:docker\.tar\.gz|\.dockercfg)$", uri):
            self.login(at)
        elif not match:
            at.refused(
                "not a valid URL of HTTP or FTP", "serve the file over HTTP, or put it into the image", NOT_FETCHED
            )
        elif file.startswith(("/", "..")):
            at.refused("the destination is outside the sandbox", "name a relative path", NOT_FETCHED)
        elif (secret := self._find_secret_spans(where, uri)) and literals.spans(file, self._known.find(file)):
            at.refused(
                "the name of the file contains a secret",
                f"name it with destPath; {_format_plain_hint(where)}",
                NOT_FETCHED,
            )
        elif secret:
            self.rewriter.secret(where, uri)
            source = self._add_literal_secret(where, f"SECRET_{at.name}".upper(), uri)
            return [FetchedFile(source, file, extract and not executable, executable, at)]
        else:
            return [FetchedFile(self.rewriter.public(where, uri), file, extract and not executable, executable, at)]
        return []

    def constraints(self, at: Cursor) -> list[PlacementRule]:
        """Return the constraints, which are lists in apps and objects in pods. An invalid one blocks the app."""
        rules = []
        for item in at.each():
            is_object = isinstance(item.value, dict)
            parts = [item["fieldName"], item["operator"], item["value"]] if is_object else item.each()
            attribute, operator, value, *_ = *(part.word() for part in parts), "", "", ""
            if attribute and operator.upper() in _OPERATORS and len(parts) <= 3:
                name = "hostname" if attribute == "@hostname" else attribute
                rules.append(PlacementRule(name, operator.upper(), value, item))
            else:
                item.invalid(f"expected a field, one of {', '.join(_OPERATORS)}, and at most one value")
        return rules

    def on_host_network(self, at: Cursor) -> Sourced[bool]:
        """Return whether `networks` selects the host's network. Add the named networks to `self.networks`."""
        modes = []
        for network in at.each():
            modes.append(network["mode"].choice("container", "container/bridge", "host"))
            self.join(network["name"])
            network_policy(network["labels"])
        return Sourced(not modes or "host" in modes, at)

    def join(self, at: Cursor) -> None:
        """Add a network's name to `networks`, unless it is empty."""
        if at.text():
            self.networks[at.text()] = at


def _read_virtual_address(name: str, at: Cursor) -> list[VirtualAddress]:
    """Return the virtual address in a port's label. Refuse any other label in the ledger, and return [].

    DC/OS drops the slashes from the name of a virtual address.
    """
    address, _, number = at.word().rpartition(":")
    if not _VIP.fullmatch(name):
        at.refused("ports have no labels in the target", "check whether a program reads it from Mesos", NO_EQUIVALENT)
    elif not port_number(number) or not re.fullmatch(r"[\w./-]+", address, re.ASCII):
        at.refused("not NAME:PORT or ADDRESS:PORT", "correct the label", ADDRESS)
    elif re.fullmatch("[0-9.]+", address):
        return [VirtualAddress("", address, int(number), at)]
    else:
        host = f"{address.replace('/', '')}.marathon.l4lb.thisdcos.directory"
        return [VirtualAddress(address, host, int(number), at)]
    return []


def _format_plain_hint(at: Cursor) -> str:
    return f"if it is not a secret, list {at.name} under the app's `plain`"


def limits(at: Cursor) -> dict[str, Sourced[float | None]]:
    """Return the `resourceLimits` of Marathon 1.10 by name. None means unlimited."""
    given = {name: at[name] for name in ("cpus", "mem") if at[name]}
    return {
        name: Sourced(None if item.whole().value == "unlimited" else item.number() or None, item)
        for name, item in given.items()
    }


def with_defaults(at: Cursor) -> list[Cursor]:
    """Return the items of a list in which `{}` stands for an item with Marathon's defaults."""
    at.each()  # checks the type
    items = enumerate(at.value) if isinstance(at.value, list) else ()
    return [Cursor(at.ledger, (*at.location, index), item) for index, item in items if item not in (None, [])]


def in_sandbox(path: str) -> str:
    """Return the absolute path of a volume: a relative one is in the sandbox."""
    return posixpath.normpath(posixpath.join(SANDBOX, path))


def upgrade(at: Cursor, default: float = 1) -> Sourced[tuple[float, float]]:
    """Return the shares of instances that must stay healthy and that may be added during an upgrade."""
    shares = at["minimumHealthCapacity"].number(default, 1), at["maximumOverCapacity"].number(default, 1)
    return Sourced(shares, at)


def variable_name(text: str) -> str:
    """Return a name as Marathon puts it into the names of variables."""
    return re.sub(r"[^A-Z0-9_]+", "_", text.upper())


def provided(container: Executable, id: str, version: str, labels: dict[str, Sourced[str]]) -> dict[str, EnvVariable]:
    """Return the variables that Marathon and Mesos give to every task, except those of its ports."""
    resources = {"CPUS": container.cpus, "MEM": container.mem, "DISK": container.disk}
    values: dict[str, str | OfInstance] = {
        "HOST": OfInstance.ADDRESS,
        "MESOS_TASK_ID": OfInstance.NAME,
        "MESOS_SANDBOX": SANDBOX,
        "MARATHON_APP_ID": id,
        "MARATHON_APP_VERSION": version or "1970-01-01T00:00:00.000Z",
        **({"MARATHON_APP_DOCKER_IMAGE": container.image.value} if IMAGE.fullmatch(container.image.value) else {}),
        **{f"MARATHON_APP_RESOURCE_{name}": str(float(amount.value)) for name, amount in resources.items()},
        "MARATHON_APP_RESOURCE_GPUS": str(container.gpus.value),
    }
    short = {variable_name(name): label.value for name, label in labels.items() if len(label.value) < 512}
    values["MARATHON_APP_LABELS"] = " ".join(short)
    values |= {f"MARATHON_APP_LABEL_{key}": text for key, text in short.items()}
    return {name: EnvVariable(value) for name, value in values.items()}
