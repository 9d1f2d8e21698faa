"""The progress of a rollout: a transient board on a terminal, and lines in a log. Begin with `shown`."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from rich.console import Console

from runbook.run.progress.board import Board, Screen
from runbook.run.progress.channel import VARIABLE as VARIABLE
from runbook.run.progress.channel import Channel as Channel
from runbook.run.progress.channel import ProgressServer as ProgressServer
from runbook.run.progress.lines import BriefLines, InOrder, UrgentLines, verbose_lines
from runbook.run.progress.log import PlainProgress


@contextmanager
def shown(
    journal: Path, console: Console, *, hosts: Sequence[str] = (), beside: Collection[str] = (), verbose: bool = True
) -> Iterator[ProgressServer]:
    """Show the rollout that writes `journal` while the `with` block runs.

    hosts: the names of the site's hosts, in order.
    beside: the numbers of the chapters that run side by side. Their lines appear chapter by chapter.
    verbose: whether every event gets a line that stays.
    """
    order = InOrder(beside)
    if console.is_terminal and not console.is_dumb_terminal:
        board = Board(console, describe=verbose_lines if verbose else UrgentLines(), order=order)
        with Screen(board) as screen, closing(order), ProgressServer(journal, board, screen.cleared) as listener:
            yield listener
    else:
        log = PlainProgress(console, verbose_lines if verbose else BriefLines(hosts), order)
        with closing(order), log.reminder, ProgressServer(journal, log) as listener:
            yield listener
