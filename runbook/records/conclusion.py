"""The result of an operation in its own words, with which its output ends."""

from collections.abc import Sequence
from dataclasses import dataclass

from runbook.events import emit
from runbook.secrets import mask


@dataclass(frozen=True)
class Conclusion:
    """What an operation has achieved or found. It takes the place of the tables that its sections return.

        Conclusion("✓ The cache is warm.", ["✓ node1  1,200 pages"]).record()

    verdict: the last sentences of the output. Like a line, it gets its colour from a leading ✓, ⚠ or ✗.
    lines: the first lines of the output, such as one for each part.
    commands: what to run next. They follow the verdict, and are never wrapped. Only known secrets are masked in them.
    covers_changes: whether the changed steps need not be listed as well.
    """

    verdict: str
    lines: Sequence[str] = ()
    commands: Sequence[str] = ()
    covers_changes: bool = False

    def record(self) -> None:
        """Emit the conclusion to the journal. The last one of a run counts, so record it only once it is true."""
        emit(
            event="conclusion",
            verdict=mask(self.verdict),
            lines=list(map(mask, self.lines)),
            commands=list(self.commands),
            covers_changes=self.covers_changes,
        )
