"""The board as a chapter that stays open."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

lazy import ipywidgets

from runbook.cluster.cluster import Cluster
from runbook.pages.chapter import PageChapter
from runbook.pages.gate import PageApproval
from runbook.run.chapter import Chapter
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.questions import read_task_log
from runbook.steps.api import ApiStep
lazy from runbook.pages.board.labels import Labels
lazy from runbook.pages.board.page import BoardPage
lazy from runbook.services.marathon.task_history import KnownTask


class ClusterBoard(PageChapter):
    """A live page of the whole cluster."""

    number = "board"
    title = "Cluster board"
    parameters = Chapter.parameters | {"language"}

    _marathon: Marathon | None = None
    _followed: Mapping[str, Cluster] = {}

    def show(self, language: str = "en") -> ipywidgets.Widget:
        """Return the page as a widget, with labels in English (`en`) or Chinese (`zh`). Several cells can show it.

        Raises ParameterError for another language.
        """
        if self._page is None:
            labels = Labels(language)
            self._page = BoardPage(
                self.session, self.site, self.mode, self.directory, self.end, self._read_output, labels
            )
        return self._page.widget

    def _client(self, step: ApiStep[Any, Any], approval: PageApproval) -> Any:
        if self._marathon is None:
            self._marathon = Marathon.of(self.site)
        return self._marathon

    def _release(self) -> None:
        super()._release()
        if self._marathon is not None:
            self._marathon.close()

    def _read_output(self, task: KnownTask, stream: str, unknown_ok: bool) -> str:
        """Return the end of a task's output. While a task is followed, its reading keeps the secrets to mask."""
        cluster = self._followed.get(task.id) or Cluster(self.site, self.hosts())
        self._followed = {}  # a reading would keep an error too
        lines, _ = read_task_log(cluster, task, stream, unknown_ok=unknown_ok)
        self._followed = {task.id: cluster}
        return "".join(f"{line}\n" for line in lines)
