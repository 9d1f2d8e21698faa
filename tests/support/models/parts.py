"""Parts of a backup in memory, and backups to restore from."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar

import pandas as pd

from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.gates.request import GateRequest
from runbook.operations.backup.addresses import save_addresses
from runbook.operations.backup.part import Difference, Part, RestorablePart, RestorePlan
from runbook.store import Backup, BackupWriter, Recipients, Store
from tests.support.paths import PAYLOADS

FORMAT_1 = PAYLOADS / "backups" / "format-1"


class InMemory(RestorablePart):
    """A part whose content is `cluster[name]`. `hooks` are called by the name of the part and of the method."""

    cluster: ClassVar[dict[str, str]] = {}
    hooks: ClassVar[dict[str, Callable[[], Any]]] = {}

    def _hook(self, method: str) -> Any:
        return self.hooks.get(f"{self.name}.{method}", lambda: None)()

    def preview(self) -> str:
        return "a text"

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        writer.add_json(f"{self.name}/text", self.cluster[self.name])
        holds = [] if self.cluster[self.name] == "half" else [self.item]
        return {"text": "a text", "holds": holds, **(self._hook("save") or {})}

    def plan(self, backup: Backup) -> RestorePlan:
        current = self.cluster[self.name]
        if current == backup.json(f"{self.name}/text"):
            return RestorePlan()
        request = GateRequest("change-app", f"replace {self.name}", pd.DataFrame({"lost": [current]}))
        difference = Difference("memory", self.name, "replace", current, bool(current), **(self._hook("plan") or {}))
        return RestorePlan((difference,), (request,))

    def half_restored(self, backup: Backup) -> list[str]:
        return self._hook("half") or []

    def preconditions(self, backup: Backup, plan: RestorePlan) -> list[Precondition]:
        return [Precondition("it is ready", lambda: CheckOutcome(not self._hook("busy"), "asked"), 0)]

    def restore(self, backup: Backup, plan: RestorePlan) -> dict[str, str] | None:
        self.cluster[self.name] = backup.json(f"{self.name}/text")
        return self._hook("restore")

    def prove(self, backup: Backup) -> CheckOutcome:
        return CheckOutcome(not self._hook("differs"), "compared")


class Apps(InMemory):
    name, item = "apps", "app /web"


def saved(part: Part, directory: Path) -> Backup:
    with Store.create(directory / "backups").writer("test", Recipients()) as writer:
        save_addresses(writer, part.site)
        writer.parts[part.name] = part.save(writer)
        return writer.finish()
