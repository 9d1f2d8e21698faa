"""Remove secrets from what was collected, before it is written."""

import base64
import json
import re
from collections.abc import Iterable
from dataclasses import replace

from runbook.hosts.facts.processes import variables
from runbook.operations.collect.gathering import SourceOutput
from runbook.secrets import mask, mask_data
from runbook.secrets.logs import list_secrets, mask_log
from runbook.secrets.words import is_distinctive

_CONTAINER = re.compile(r"^(==> \S+ <==\n)(.*)\n?", re.MULTILINE)
_SHARED_LOGS = ("journal.txt", "messages.txt", "daemon-logs.txt")
"""The other sources that can have the output of containers, for example through Docker's log driver journald."""


def mask_sources(sources: Iterable[SourceOutput]) -> list[SourceOutput]:
    """Return all that was collected from one host without secrets, including those of its containers' environments."""
    by_name = {source.name: source for source in sources}
    texts: dict[str, str] = {}
    secrets: set[str] = set()
    if containers := by_name.get("containers.txt"):
        texts[containers.name], secrets = _mask_container_logs(containers)
    for name in by_name.keys() & _SHARED_LOGS:  # an ordinary word has other meanings there
        texts[name] = mask_log(by_name[name].text, filter(is_distinctive, secrets))
    return [
        replace(source, text=texts[name] if name in texts else masked(name, source.text))
        for name, source in by_name.items()
    ]


def _mask_container_logs(source: SourceOutput) -> tuple[str, set[str]]:
    """Return the logs, each masked with its own environment, and the secrets of all. One without it is left out."""
    before, *parts = _CONTAINER.split(source.text)
    logs = [] if source.cut else [mask(before)]  # the rest of a log whose environment was cut off, or an error
    all_secrets: set[str] = set()
    for heading, environment, log in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        try:
            secrets = list_secrets(variables(json.loads(base64.b64decode(environment)) or ()))
        except ValueError:
            logs.append(f"{heading}left out: its environment is unknown, so its secrets cannot be masked\n")
            continue
        all_secrets |= secrets
        logs.append(heading + mask_log(log, secrets))
    return "".join(logs), all_secrets


def masked(name: str, text: str) -> str:
    """Return the text of the file `name` without secrets. JSON that was cut, and so cannot be masked, is left out."""
    if name.endswith(".json") and text.lstrip()[:1] in ("{", "["):
        try:
            data = json.loads(text)
        except ValueError:
            return "left out: the JSON is incomplete, so its secrets cannot be masked\n"
        return json.dumps(mask_data(data), ensure_ascii=False, indent=1) + "\n"
    return mask(text)
