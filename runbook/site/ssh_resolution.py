"""How a host is reached: the `ssh` parameters of the file, completed from OpenSSH's configuration (`ssh.config`)."""

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from runbook.errors import ParameterError
from runbook.site.schema import GatewayParameters, HostParameters, SshParameters
from runbook.site.source import ParameterFile
from runbook.site.ssh_config import Directive, Options, SshConfig, port_number
from runbook.site.ssh_keywords import OTHER_TRUST
from runbook.site.ssh_route import ProxyCommand, Route

LONGEST_CHAIN = 16
"""Maximum number of jump hosts before a host."""

_PROXY_TOKENS = "hknpr"
_HOP = re.compile(r"(?:ssh://)?(?:(?P<user>.+)@)?(?:\[(?P<literal>[^]]+)]|(?P<name>[\w.][\w.-]*))(?::(?P<port>\w+))?")
_KNOWN_HOSTS = {
    "userknownhostsfile": ("~/.ssh/known_hosts", "~/.ssh/known_hosts2"),
    "globalknownhostsfile": ("/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2"),
}


def routes(hosts: Iterable[HostParameters], file: ParameterFile) -> dict[str, Route]:
    """Return the route of each host that has `ssh.config`, by host name. Raises ParameterError."""
    configs: dict[Path, SshConfig] = {}
    resolved = {}
    for position, host in enumerate(hosts):
        if (path := host.ssh.config) is None:
            continue
        if path not in configs:
            try:
                configs[path] = SshConfig(path)
            except OSError as error:
                own = ("hosts", position, "ssh", "config")
                message = f"{path} cannot be read: {error.strerror}"
                problem = file.problem(own if own in file.lines else "ssh.config", message, "correct the path")
                raise ParameterError([problem]) from error
        resolved[host.name] = _Resolver(configs[path], host.ssh).host(host.ssh.alias or host.address)
    return resolved


@dataclass(frozen=True)
class _Resolver:
    """Combines a configuration with the fields that a parameter file sets for one host, which take precedence."""

    config: SshConfig
    ssh: SshParameters

    def host(self, alias: str) -> Route:
        """Return the route to the host `alias`, through `ssh.gateway` or else the configuration's proxy."""
        options = self._look_up_options(alias, self.ssh)
        route = self._build_direct_route(options, self.ssh.key)
        if via := self.ssh.gateway:
            gateway = self._look_up_options(via.address, via)
            return replace(route, jump=self._add_proxy(self._build_direct_route(gateway, via.key), gateway, 1))
        return self._add_proxy(route, options, 0)

    def _look_up_options(self, alias: str, given: SshParameters | GatewayParameters) -> Options:
        user = given.user if "user" in given.model_fields_set else None
        return self.config.options(alias, user, given.port if "port" in given.model_fields_set else None)

    def _build_direct_route(self, options: Options, key: Path | None) -> Route:
        """Return the route without its jump host or proxy."""
        if (revoked := options.first("revokedhostkeys")) and revoked.words[0].lower() != "none":
            raise revoked.error("not supported", "list these keys as @revoked in known_hosts, and remove this line")
        given = "known_hosts" in self.ssh.model_fields_set
        return Route(
            options.hostname,
            options.user,
            options.port,
            known_hosts=(self.ssh.known_hosts,) if given else _list_known_hosts_files(options),
            identity_files=(key,) if key else _list_option_paths(options, "identityfile"),
            identities_only=key is not None or options.enabled("identitiesonly"),
            certificate_files=_list_option_paths(options, "certificatefile"),
            agent=_find_agent_socket(options),
            host_key_alias=options.word("hostkeyalias").lower() or None,
            other_trust=_list_other_trust_options(options),
            connect_timeout=options.connect_timeout,
        )

    def _add_proxy(self, route: Route, options: Options, depth: int) -> Route:
        """Return the route with its ProxyCommand, or with the hosts of its ProxyJump.

        Only the first of these hosts is reached by its own ProxyJump or ProxyCommand, as with `ssh -J`.
        """
        if (proxy := options.proxy) is None:
            return route
        if proxy.name == "proxycommand":
            if options.enabled("proxyusefdpass"):
                raise proxy.error("ProxyUseFdpass is not supported", "use a command that relays the data, like nc")
            command = options.command(proxy, proxy.text, _PROXY_TOKENS)
            return replace(route, proxy=ProxyCommand(command, f"{proxy.file}:{proxy.line}"))
        if depth >= LONGEST_CHAIN:
            hint = f"exclude the jump host: `ProxyJump none` in an earlier `Host {options.alias}`"
            raise proxy.error(f"the jump hosts form a loop at {options.alias}", hint)
        jump = None
        for text in options.command(proxy, proxy.words[0], _PROXY_TOKENS).split(","):
            hop = self._look_up_jump_host(proxy, text)
            plain = self._build_direct_route(hop, None)
            jump = replace(plain, jump=jump) if jump else self._add_proxy(plain, hop, depth + 1)
        return replace(route, jump=jump)

    def _look_up_jump_host(self, directive: Directive, text: str) -> Options:
        """Parse one `[USER@]HOST[:PORT]` of a ProxyJump, and return that host's options. Raises ParameterError."""
        hop = _HOP.fullmatch(text)
        if hop is None or (hop["port"] and not port_number(hop["port"])):
            raise directive.error(f"{text!r} is not a jump host", "write [USER@]HOST[:PORT], with commas between hosts")
        port = port_number(hop["port"]) if hop["port"] else None
        return self.config.options(hop["literal"] or hop["name"], hop["user"], port)


def _list_option_paths(options: Options, name: str) -> tuple[Path, ...]:
    """Return the expanded path in each line of the option `name`, each once; `none` becomes /dev/null."""
    lines = options.directives.get(name, ())
    paths = (
        _expand_path(line, line.words[0], options) if line.words[0] != "none" else Path(os.devnull) for line in lines
    )
    return tuple(dict.fromkeys(paths))


def _list_known_hosts_files(options: Options) -> tuple[Path, ...]:
    """Return the user's and the global known_hosts files, as configured or by default; /dev/null for none."""
    paths: list[Path] = []
    for name, defaults in _KNOWN_HOSTS.items():
        if line := options.first(name):
            paths += [_expand_path(line, word, options) for word in line.words if word.lower() != "none"]
        else:
            paths += [Path(default).expanduser() for default in defaults]
    return tuple(paths) or (Path(os.devnull),)


def _list_other_trust_options(options: Options) -> tuple[str, ...]:
    """Return the options, with file and line, by which `ssh` accepts a host key that is in no known_hosts file."""
    lines = (options.first(name) for name in OTHER_TRUST)
    active = (line for line in lines if line and line.words and line.words[0].lower() not in OTHER_TRUST[line.name])
    return tuple(f"{line.keyword} ({line.file}:{line.line})" for line in active)


def _find_agent_socket(options: Options) -> str | None:
    """Return the socket that IdentityAgent names: None for $SSH_AUTH_SOCK, empty for no agent."""
    line = options.first("identityagent")
    if line is None or (word := line.words[0]) == "SSH_AUTH_SOCK":
        return None
    if re.fullmatch(r"\$\w+", word):
        return os.environ.get(word[1:], "")
    return "" if word == "none" else str(_expand_path(line, word, options))


def _expand_path(directive: Directive, word: str, options: Options) -> Path:
    """Return a path with `~`, tokens and `${VARIABLE}` expanded."""

    def variable(reference: re.Match[str]) -> str:
        if reference[1] not in os.environ:
            raise directive.error(
                f"the variable {reference[1]} is not set",
                "export the variable, or write the path in this line without it",
            )
        return os.environ[reference[1]]

    expanded = directive.expand(os.path.expanduser(word), options.tokens)
    return Path(os.path.abspath(re.sub(r"\$\{([^}]*)}", variable, expanded)))
