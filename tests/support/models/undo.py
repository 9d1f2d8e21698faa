"""A host's files and a daemon in memory, for tests of the undo log."""

from dataclasses import dataclass, field

from runbook.engine.change import Change
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.undo.former_files import KeptFile
from runbook.engine.undo.life_cycle import UnprovedWrite
from runbook.hosts.facts import Found, HostFacts, Missing
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.paths import HostFile

PATH = "/etc/shop.conf"


def signed(text: str | None, mode: int = 0o644) -> str:
    return "absent" if text is None else f"{text.encode().hex()} {mode:o} 0:0"


class Disk(HostFacts):
    """A host with files in memory. The digest of a file is its content in hex. A text of None is no file."""

    def __init__(self) -> None:
        super().__init__(lambda batches: {})
        self.files: dict[str, HostFile] = {}

    def __getitem__(self, fact):
        file = self.files.get(fact.path)
        if file is None:
            return Missing()
        return Found((file.content or b"").hex() if isinstance(fact, FileDigest) else file)

    def put(self, path: str, text: str | None, **status) -> Disk:
        self.files.pop(path, None)
        if text is not None:
            self.files[path] = HostFile(path, content=text.encode(), **status)
        return self

    def change(self, file: KeptFile, before, after, *, at=20.0, former_at=5.0, mode=0o644) -> Disk:
        """Leave what the script of `keeping` leaves."""
        self.put(f"{file.directory}/before", f"{signed(before, mode)}\n")
        self.put(f"{file.directory}/copy", before, modified=former_at, mode=mode)
        self.put(f"{file.directory}/after", f"{signed(after, mode)}\n", modified=at)
        return self.put(file.path, after, modified=at, mode=mode)


HOST, OTHER = "node1", "/etc/till.conf"
RUNNING = DaemonReading("old", (PATH,), started=10)


@dataclass(frozen=True)
class Daemon(Restartable):
    """Shows `reading`, and `drift` in each file. Its script tells whether the restart can be rolled back."""

    name: str = "shop"
    reading: DaemonReading = RUNNING
    drift: dict[str, bool] = field(default_factory=dict)

    needed_facts = ()

    @property
    def label(self):
        return self.name

    @property
    def activates(self):
        return frozenset(self.reading.settings)

    def read_daemon(self, host):
        return self.reading

    def drift_in(self, host, path):
        return self.drift

    def plan_on(self, host, pending):
        return None

    def plan_rollback(self, host, former):
        return Change("restart")

    def script(self, change):
        return "revocable" if change.undo.is_revocable else "final"


def write(record: str, path: str = PATH, **options) -> UnprovedWrite:
    return UnprovedWrite((KeptFile(path, f"/kept/{record}{path}"),), record=record, **options)


def notes(emitted) -> list[str]:
    return [event["text"] for event in emitted if event["event"] == "note"]
