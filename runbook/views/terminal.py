"""A console on which text from hosts and records cannot control the terminal."""

from collections.abc import Iterable

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from runbook._util.stdio import VISIBLE


class SafeConsole(Console):
    """Shows the control characters in whatever it prints as symbols (`␛`). Its own colours and cursor moves remain."""

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(segment.text.translate(VISIBLE), segment.style)
