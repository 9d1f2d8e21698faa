"""The webhook script of the guide sends no control characters that a host has printed."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

GUIDE = Path(__file__).parents[3] / "docs/how-to/nightly-backups.md"


@pytest.mark.skipif(shutil.which("jq") is None, reason="needs jq")
def test_a_reason_is_one_line_without_escapes():
    program = re.search(r"(?s)runbook-webhook RECORD OUTCOME.*?\njq '(.*?)'", GUIDE.read_text())[1]
    step = {"host": "node1", "step": "file", "status": "failed", "summary": "bad\x1b[2J\x9b\nok: 0 changed"}
    content = {"site": "mine", "mode": "apply", "outcome": "failed", "chapters": [{"sections": [{"steps": [step]}]}]}
    sent = subprocess.run(["jq", program], input=json.dumps(content), capture_output=True, text=True, check=True)
    assert json.loads(sent.stdout) == {"text": "mine: apply ended as failed\nnode1: file: bad [2J  ok: 0 changed"}
