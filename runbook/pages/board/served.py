"""What `runbook board` serves."""

from pathlib import Path

from runbook.pages.board.chapter import ClusterBoard
from runbook.pages.server import ServedPage

BOARD = ServedPage(Path("notebooks/operations/cluster_board.ipynb"), "Board of {site.name}", ClusterBoard)
