"""Export definitions of apps, and read the result as its target would."""

import re
from pathlib import Path
from typing import Any

import yaml

from runbook.export import run
from runbook.export.decisions import Decisions
from runbook.export.plan import plan
from runbook.export.reading.sources import SourceContent
from runbook.export.report.result import ExportReport
from runbook.site.source import ParameterFile
from tests.support.samples.export import Json

TARGETS = ("kubernetes", "compose")


def convert(target: run.Target, data: Any, slaves: Any = (), **decisions: Any) -> tuple[dict[str, str], ExportReport]:
    content = SourceContent(slaves=list(slaves))
    content.add(data, ParameterFile(Path("apps.json")))
    return run.convert(target, plan(content, Decisions.model_validate({"base_image": "debian:12", **decisions})))


def objects(app: Json, **decisions: Any) -> dict[str, Json]:
    """Return the Kubernetes objects of one app by kind, its pod, and its first container."""
    items = list(yaml.safe_load_all(next(iter(convert("kubernetes", app, **decisions)[0].values()))))
    pod = items[0]["spec"]["template"]["spec"]
    return {"pod": pod, "container": pod["containers"][0], **{item["kind"]: item for item in reversed(items)}}


def services(data: Any) -> Json:
    files = [yaml.safe_load(text) for name, text in convert("compose", data)[0].items() if name.endswith(".yaml")]
    return {name: service for file in files for name, service in file.get("services", {}).items()}


def expanded(text: str, **variables: str) -> str:
    """Return a text as the kubelet expands it (kubernetes, third_party/forked/golang/expansion)."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda at: "$" if at[0] == "$$" else variables.get(at[1], at[0]), text)
