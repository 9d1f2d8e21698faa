"""Several targets, and the state in which they were saved."""

from collections.abc import Mapping
from typing import Any

from .target import Target


class Scene:
    """Fills the targets, which are given by the name of their part."""

    def __init__(self, targets: Mapping[str, Target]) -> None:
        self._targets = targets
        for target in targets.values():
            target.remove()
            target.fill()
        self.saved = self.read()
        assert "fails" not in str(self.saved)

    def __getitem__(self, part: str) -> Any:
        return self._targets[part]

    def read(self) -> dict[str, dict[str, Any]]:
        return {part: target.read() for part, target in self._targets.items()}

    def repair(self) -> None:
        """Fill the targets again that differ, so that a case that fails does not fail the next one."""
        for part, target in self._targets.items():
            if target.read() != self.saved[part]:
                target.remove()
                target.fill()
