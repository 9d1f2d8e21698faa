"""Hosts whose programs print what a test gives them. The product's own parsers read it."""

import base64
import re
from collections.abc import Callable, Mapping

import pytest

from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from tests.support.paths import PAYLOADS

Printed = Fetched | Unknown | Callable[[FactBatch], Fetched]
CENTOS7 = PAYLOADS / "centos7"


def printing(outputs: Mapping[type, Printed] | Unknown, name: str = "") -> HostFacts:
    """Return a reading of a host on which the script of each class of facts has this result."""

    def run(batch: FactBatch) -> Fetched | Unknown:
        output = outputs if isinstance(outputs, Unknown) else outputs[batch.kind]
        return output(batch) if callable(output) else output

    return HostFacts(lambda batches: {batch: run(batch) for batch in batches}, name)


def on_hosts(patch: pytest.MonkeyPatch, outputs: Callable[[str], Mapping[type, Printed] | Unknown]) -> None:
    """Let `Hosts.ask` and `Hosts.examine` find these outputs, by the name of the host."""
    patch.setattr(
        "runbook.engine.hosts.host_facts", lambda session, mode: printing(outputs(session.name), session.name)
    )


def unit_shown(active: str, load: str = "loaded") -> Fetched:
    """Return the output for one `Unit`."""
    return Fetched(0, f"LoadState={load}\nActiveState={active}\nDropInPaths=\n")


def files_shown(files: Mapping[str, str | None]) -> Fetched:
    """Return the output of a script of `hosts/facts/paths.py` for these files. None is a file that does not exist."""
    words = []
    for path, text in {**files, "/proc/uptime": "1.00 1.00\n"}.items():
        if text is not None:
            words += ["status", f"f:644:root:root:0:0:{len(text.encode())}:1:1:1:1:{path}"]
        for part in text.removesuffix("\0").split("\0") if text else ():
            words += [path, part]
    parts = (f"{word}\0" for word in words)
    errors = (f"grep: {path}: No such file or directory\n" for path, text in files.items() if text is None)
    return Fetched(0, base64.encodebytes("".join(parts).encode()).decode(), "".join(errors))


def of_centos7(recording: str, command: str) -> Fetched:
    """Return what a program of CentOS 7 printed for the first command with this beginning.

    The recordings have both streams in one. Lines that begin with `error:` are taken for standard error.
    """
    pattern = rf"(?ms)^\$ {re.escape(command)}[^\n]*\n(.*?)^\[(?:exit )?(\d+)\]$"
    text, status = re.search(pattern, (CENTOS7 / f"{recording}.txt").read_text()).groups()
    errors = "".join(re.findall(r"(?m)^error: .*\n", text))
    return Fetched(int(status), text.replace(errors, ""), errors)
