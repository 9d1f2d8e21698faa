"""Remove secrets from what was collected, before it is written.

Three kinds are found: the secrets of the parameters, by their values; those of other programs, by the names of options,
variables and fields; and the environments of apps and tasks, of which only the names are kept.
"""

from __future__ import annotations

import json
import re
from collections.abc import Container
from typing import Any

from runbook.secrets import MASK, SECRET_WORDS, mask_arguments, redact

_NAMED = re.compile("|".join(SECRET_WORDS).replace("_", "[_-]?"), re.IGNORECASE)
_WORDS = tuple({spelt for word in SECRET_WORDS for spelt in (word, word.replace("_", "-"), word.replace("_", ""))})
_PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.DOTALL)
_ENVIRONMENTS = frozenset({"env", "environment"})


def masked(name: str, text: str) -> str:
    """Return the text of the file `name` without secrets. JSON that was cut, and so cannot be masked, is left out."""
    if name.endswith(".json") and text.lstrip()[:1] in ("{", "["):
        try:
            data = json.loads(text)
        except ValueError:
            return "left out: the JSON is incomplete, so its secrets cannot be masked\n"
        return redact(json.dumps(_masked_data(data), ensure_ascii=False, indent=1)) + "\n"
    return redact(_masked_lines(_PRIVATE_KEY.sub(MASK, text)))


def _masked_data(data: Any, hidden: bool = False, shown: Container[str] = ()) -> Any:
    """Return JSON data in which the values of environments, and of fields with the name of a secret, are masked.

    `shown` are the fields of `data` that are kept even if `hidden` is set.
    """
    if isinstance(data, dict):
        return {
            key: value
            if hidden and key in shown
            else _masked_data(value, hidden or key in _ENVIRONMENTS or bool(_NAMED.search(key)))
            for key, value in data.items()
        }
    if isinstance(data, list):  # Mesos: {"variables": [{"name": "X", "value": "…"}]}
        return [_masked_data(item, hidden, ("name", "type")) for item in data]
    if hidden and data is not None:
        return MASK
    return mask_arguments(data) if isinstance(data, str) and _is_suspect(data) else data


def _is_suspect(text: str) -> bool:
    """Return whether `mask_arguments` may find a secret. This is a fast prefilter: most log lines have none."""
    lower = text.lower()
    return any(word in lower for word in _WORDS) or ("//" in text and "@" in text)


def _masked_lines(text: str) -> str:
    """Mask the values of named secrets. Only suspect lines are examined, each with the line after it."""
    result: list[str] = []
    suspects: list[str] = []
    for line in text.split("\n"):
        if _is_suspect(line):
            suspects.append(line)
            continue
        if suspects:
            result.append(mask_arguments("\n".join([*suspects, line])))
            suspects = []
        else:
            result.append(line)
    if suspects:
        result.append(mask_arguments("\n".join(suspects)))
    return "\n".join(result)
