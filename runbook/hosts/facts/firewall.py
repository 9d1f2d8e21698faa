"""The packet filter of a host, and which rules discard a packet. Sources: iptables(8); iptables-extensions(8)."""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network

from runbook.hosts.facts.fact import Fetched, Missing, SingleFact

_ANY_PORT = 50_000
"""Stands for the port that the kernel gives to a client."""
_ADDRESSES, _PORTS = ("-s", "-d"), ("--dport", "--dports", "--sport", "--sports", "--ports")
_NO_CONDITION = ("-m", "-j", "-g", "--comment", "--reject-with")
_DISCARDING = ("DROP", "REJECT")
_TRANSLATING = ("MASQUERADE", "SNAT")


@dataclass(frozen=True)
class Packet:
    """A TCP packet between two hosts: the first of a connection, or the reply to that. It has no mark.

    `interface`: by which it leaves, if that is known.
    """

    source: str
    destination: str
    destination_port: int
    source_port: int = _ANY_PORT
    state: str = "NEW"
    interface: str = ""

    @property
    def reply(self) -> Packet:
        return Packet(self.destination, self.source, self.source_port, self.destination_port, "ESTABLISHED")


@dataclass(frozen=True)
class FilterRule:
    """A line of `iptables -S`, in words: a rule (`-A`), or the policy of a chain (`-P`)."""

    words: tuple[str, ...]

    def __str__(self) -> str:
        return shlex.join(self.words)

    @property
    def chain(self) -> str:
        return self.words[1]

    @property
    def is_policy(self) -> bool:
        return self.words[0] == "-P"

    @property
    def target(self) -> str:
        """What happens to a packet that it matches: a verdict, or the name of a chain."""
        if self.is_policy:
            return self.words[2]
        return next((value for option, value, _ in self._parse_options() if option in ("-j", "-g")), "")

    @property
    def is_selective(self) -> bool:
        """Whether the rule has a condition on addresses or ports that is not negated."""
        return bool(self._named(_ADDRESSES + _PORTS))

    def matches(self, packet: Packet) -> bool:
        """Return whether the rule matches a packet.

        An unknown condition counts as met, except for ACCEPT and RETURN.
        """
        is_met = self.evaluate(packet)
        return self.target not in ("ACCEPT", "RETURN") if is_met is None else is_met

    def evaluate(self, packet: Packet) -> bool | None:
        """Return whether a packet meets all conditions of the rule; None if that depends on an unknown one."""
        is_met: bool | None = True
        for option, value, is_negated in self._parse_options():
            holds = _evaluate_condition(option, value, packet)
            if holds is None and option not in _NO_CONDITION:
                is_met = None
            elif holds == is_negated:
                return False
        return is_met

    def _named(self, options: tuple[str, ...]) -> list[str]:
        return [value for option, value, is_negated in self._parse_options() if option in options and not is_negated]

    def _parse_options(self) -> Iterator[tuple[str, str, bool]]:
        """Yield each option with its first value, and whether it is negated."""
        for before, word, after in zip(self.words[1:], self.words[2:], (*self.words[3:], ""), strict=False):
            if word.startswith("-") and before != "--comment":
                yield word, after, before == "!"


def _evaluate_condition(option: str, value: str, packet: Packet) -> bool | None:
    """Return whether a packet meets a condition; None if that is not known."""
    match option:
        case "-s":
            return ip_address(packet.source) in ip_network(value, strict=False)
        case "-d":
            return ip_address(packet.destination) in ip_network(value, strict=False)
        case "-p":
            return value in ("tcp", "all")
        case "--dport" | "--dports":
            return _is_among(packet.destination_port, value)
        case "--sport" | "--sports":
            return _is_among(packet.source_port, value)
        case "--ports":
            return _is_among(packet.destination_port, value) or _is_among(packet.source_port, value)
        case "--state" | "--ctstate":
            return packet.state in value.split(",")
        case "-i" | "-o" if value in ("lo", "docker0"):
            return False
        case "-o" if packet.interface:
            return fnmatchcase(packet.interface, value.replace("+", "*"))
        case "--mark":
            return int(value.partition("/")[0], 0) == 0
    return None


def _is_among(port: int, ports: str) -> bool:
    ranges = [item.split(":") for item in ports.split(",")]
    return any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges)


@dataclass(frozen=True)
class FilterTable:
    """The policies and the rules of a table, in their order."""

    rules: tuple[FilterRule, ...]

    def blocking(self, chain: str, packet: Packet) -> list[FilterRule]:
        """Return the rules, or the policy, that discard a packet in a built-in chain; none if it is accepted.

        The list ends at the first that is not selective.
        """
        policies = [rule for rule in self.rules if rule.is_policy and rule.chain == chain]
        blocking = []
        for rule in (*self._find_deciding_rules(chain, packet), *policies):
            if rule.target == "ACCEPT":
                break
            blocking.append(rule)
            if not rule.is_selective:
                break
        return blocking

    def surely_discards(self, chain: str, packet: Packet) -> bool:
        """Return whether a rule discards a packet even if each unknown condition turns out in its favour."""
        return self._judge_favourably(chain, packet) is False

    def _judge_favourably(self, chain: str, packet: Packet) -> bool | None:
        """Return True if a chain may accept a packet, False if it must discard it, and None if it may pass it on."""
        for rule in self.rules:
            if rule.chain != chain or rule.is_policy or (is_met := rule.evaluate(packet)) is False:
                continue
            if rule.target in ("ACCEPT", "RETURN"):
                return True if rule.target == "ACCEPT" else None
            verdict = False if rule.target in _DISCARDING else self._judge_favourably(rule.target, packet)
            if verdict or (verdict is False and is_met):
                return verdict
        return None

    def translates(self, packet: Packet) -> bool:
        """Return whether the table `nat` replaces the source address of a packet."""
        rule = next(self._find_deciding_rules("POSTROUTING", packet), None)
        return rule is not None and rule.target in _TRANSLATING

    def _find_deciding_rules(self, chain: str, packet: Packet) -> Iterator[FilterRule]:
        """Yield the rules with a verdict that match a packet, in order, following jumps to other chains.

        Chains have no loops.
        """
        for rule in self.rules:
            if rule.chain != chain or rule.is_policy or not rule.matches(packet):
                continue
            if rule.target == "RETURN":
                return
            if rule.target in ("ACCEPT", *_DISCARDING, *_TRANSLATING):
                yield rule
            else:
                yield from self._find_deciding_rules(rule.target, packet)


class FilterRules(SingleFact[FilterTable]):
    """The rules of iptables for IPv4. Missing without that program."""

    program = "iptables"
    # Without -w, 1.4.21 of CentOS 7 fails while another program, such as Docker, holds its lock.
    script = "PATH=$PATH:/usr/sbin:/sbin\ncommand -v iptables >/dev/null || { echo none; exit; }\nexec iptables -w -S"

    def read(self, fetched: Fetched) -> FilterTable | Missing:
        """Return the policies and rules that `iptables -S` printed; Missing without iptables."""
        if fetched.out.strip() == "none":
            return Missing()
        if "-P INPUT " not in fetched.out:
            raise ValueError("iptables printed no policy for the chain INPUT")
        lines = [line for line in fetched.out.splitlines() if line.startswith(("-A ", "-P "))]
        return FilterTable(tuple(FilterRule(tuple(shlex.split(line))) for line in lines))


class NatRules(FilterRules):
    """The rules of the iptables table `nat` for IPv4. Missing without that program."""

    script = FilterRules.script.replace(" -S", " -t nat -S")
