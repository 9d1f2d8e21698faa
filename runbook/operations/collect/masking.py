"""Remove secrets from what was collected, before it is written."""

from __future__ import annotations

import json

from runbook.secrets import mask, mask_data


def masked(name: str, text: str) -> str:
    """Return the text of the file `name` without secrets. JSON that was cut, and so cannot be masked, is left out."""
    if name.endswith(".json") and text.lstrip()[:1] in ("{", "["):
        try:
            data = json.loads(text)
        except ValueError:
            return "left out: the JSON is incomplete, so its secrets cannot be masked\n"
        return json.dumps(mask_data(data), ensure_ascii=False, indent=1) + "\n"
    return mask(text)
