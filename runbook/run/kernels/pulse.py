"""Signs of life of a running cell. A rollout limits the silence of a cell, not the duration of its work."""

import time


class Pulse:
    """The time of the last sign of life: an event, output, or a question that waits for a person."""

    def __init__(self) -> None:
        self.beat()

    def beat(self) -> None:
        """Note a sign of life. Any thread may call this."""
        self._last = time.monotonic()

    @property
    def silence(self) -> float:
        """The seconds since the last sign of life."""
        return time.monotonic() - self._last
