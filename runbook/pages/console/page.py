"""The page of the registry console: its widgets, what they show, and what they do.

Three worker threads read the catalog, the search results and the selected repository. They share the widgets with the
thread of an action and the main thread of the kernel: each thread holds `_lock` while it uses widgets, and sends no
request to the registry during that time.
"""

import threading
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import ipywidgets

from runbook._util.wording import plural
from runbook.engine.modes import Mode
from runbook.engine.outcomes import REFUSED
from runbook.errors import RunbookError
from runbook.pages.console import markup
from runbook.pages.console.repository import RepositoryContent, RepositoryReader
from runbook.pages.console.search import RESULTS, CatalogIndex, SearchQuery, SearchResult
from runbook.pages.markup import error as error_message
from runbook.pages.markup import heading, style
from runbook.pages.panel import SessionPanel
from runbook.pages.scrolling import ScrollAnchor
from runbook.pages.session import ActionRun, ActionSession
from runbook.pages.widgets import PagedList, button, row, set_visible
from runbook.pages.workers import CancelToken, Worker
from runbook.services.registry.client import Registry
from runbook.services.registry.names import repository_name, tag_name
from runbook.services.registry.tags import DeleteImage, TagImage
from runbook.site import Site
from runbook.steps.api import ApiStep
lazy from runbook.services.registry.garbage import CollectGarbage

DEBOUNCE = 0.25
"""Seconds without a key press after which a search begins."""
REPOSITORIES, TAGS = 20, 10
"""Number of rows that the lists show at a time."""


class ConsolePage:
    """The widgets of one session. `record` is the directory of its record, `end` is called to end it."""

    def __init__(
        self,
        session: ActionSession,
        registry: Registry,
        site: Site,
        mode: Mode,
        record: Path,
        end: Callable[[], object],
    ) -> None:
        self._session = session
        self._registry = registry
        self._address = site.registry_address or ""
        self._lock = threading.RLock()
        self._panel = SessionPanel(session, self._lock, end)
        self._query = SearchQuery()
        self._content: RepositoryContent | None = None  # of the selected repository
        self._tag: str | None = None
        self._reading = False
        self._index = CatalogIndex(registry, self._on_catalog_change)
        self._catalog_worker = Worker("catalog", self._show_error)
        self._search_worker = Worker("search", self._show_error)
        self._repository_worker = Worker("repository", self._show_error)
        self._heading = ipywidgets.HTML(heading(f"Registry {self._address}", site, mode, record))
        self._create_lists()
        self._create_actions()
        self.widget = self._arrange_widgets()
        set_visible(False, self._form)
        self._show_repository()
        session.on_change, session.on_finish = self.show_session, self._on_finish
        self.show_session()
        self._read_catalog()

    # widgets

    def _create_lists(self) -> None:
        """Create the search field, the lists of repositories and tags, and the image's details as attributes."""
        self._search = ipywidgets.Text(
            description="Search", placeholder="name, name:tag or name@sha256:…", continuous_update=True
        ).add_class("rc-search")
        self._search.observe(lambda change: self._schedule_search(change["new"], DEBOUNCE), "value")
        self._reload = button("Read again", self._read_again, "read the catalog and the tags again")
        self._state, self._error = ipywidgets.HTML(), ipywidgets.HTML()
        self._results: PagedList[SearchResult] = PagedList(
            "Repositories", REPOSITORIES, self._lock, str, self._on_select_result
        )
        self._tags: PagedList[str] = PagedList(
            "Tags", TAGS, self._lock, self._tag_row, self._select_tag, self._read_visible_tags
        )
        self._tags.select.add_class("rc-columns")
        self._repository_heading, self._image = ipywidgets.HTML(), ipywidgets.HTML()
        self._columns = ipywidgets.HTML(markup.tag_columns())

    def _create_actions(self) -> None:
        """Create the action buttons and the form for a new tag as attributes."""
        self._delete = button("Delete…", self._on_delete, "show what would be deleted, and ask")
        self._retag = button("Tag…", self._open_form, "give this image another tag, here or in another repository")
        self._collect = button("Collect garbage…", self._on_collect, "show what no image needs any more, and ask")
        self._untagged = ipywidgets.Checkbox(description="with images without a tag", indent=False)
        self._target_repository = ipywidgets.Text(description="Repository")
        self._target_tag = ipywidgets.Text(description="Tag", placeholder="1.2.3")
        self._form_error = ipywidgets.HTML()
        submit = button("Tag it…", self._on_retag, "show what would change, and ask")
        cancel = button("Cancel", lambda: set_visible(False, self._form), "close this form")
        self._form_anchor = ScrollAnchor()
        self._form = ipywidgets.VBox(
            [self._target_repository, self._target_tag, self._form_error, row(submit, cancel), self._form_anchor]
        ).add_class("rc-panel")

    def _arrange_widgets(self) -> ipywidgets.VBox:
        """Return the whole page as one widget. Store the row of action buttons in `_actions`."""
        self._actions = row(self._delete, self._retag)
        left = ipywidgets.VBox([self._results.select, self._results.pager]).add_class("rc-left")
        tags = [self._repository_heading, self._columns, self._tags.select, self._tags.pager]
        right = ipywidgets.VBox([*tags, self._actions, self._form, self._panel.widget, self._image]).add_class(
            "rc-right"
        )
        return ipywidgets.VBox(
            [
                ipywidgets.HTML(style()),
                self._panel.connection,
                row(self._heading, self._untagged, self._collect, self._panel.end_button).add_class("rc-top"),
                self._panel.ended,
                row(self._search, self._reload, self._state).add_class("rc-searching"),
                self._error,
                ipywidgets.HBox([left, right]).add_class("rc-main"),
                self._panel.log,
            ]
        ).add_class("rc-page")

    def stop(self) -> None:
        for worker in self._workers:
            worker.close()

    def wait_idle(self, seconds: float = 10.0) -> bool:
        """Wait until all requested data has been read. Returns False if a worker needs more than `seconds`."""
        return all(worker.wait_idle(seconds) for worker in self._workers)

    @property
    def _workers(self) -> tuple[Worker, ...]:
        return self._catalog_worker, self._search_worker, self._repository_worker

    def _show_error(self, error: RunbookError) -> None:
        with self._lock:
            self._error.value = error_message(error)
            self._reading = False

    # searching

    def _read_catalog(self) -> None:
        self._catalog_worker.submit(self._index.read)

    def _read_again(self) -> None:
        """Read the catalog and the open repository again. The selected tag stays selected if it still exists."""
        with self._lock:
            if self._content is not None:
                self._open_repository(self._content.name, self._tag)
        self._read_catalog()

    def _on_catalog_change(self) -> None:
        with self._lock:
            self._error.value = error_message(self._index.state.error)
        self._schedule_search(self._search.value)

    def _schedule_search(self, text: str, delay: float = 0.0) -> None:
        """Search in the background, after `delay` seconds without another search."""
        self._search_worker.submit(partial(self._search_for, text, delay))

    def _search_for(self, text: str, delay: float, token: CancelToken) -> None:
        """Wait `delay` seconds, search repositories or tags, and show the results. Raises Superseded if cancelled."""
        token.sleep(delay)
        query = SearchQuery.parse(text, self._address)
        names = self._index.state.search(query)
        if not names and (by_digest := SearchQuery.of_digest(text)):
            query, names = by_digest, list(self._index.state.names)
        summary = ""
        if query.needs_tags:

            def progress(results: list[SearchResult], searched: int) -> None:
                count = f"{plural(len(results), 'tag')} so far, in {searched:,} of {len(names):,} repositories …"
                self._show_results(query, results, count)

            results = self._index.find_tags(names, query, token, progress)
            more = "; there are more: enter more of the name" if len(results) == RESULTS else ""
            summary = f"{plural(len(results), 'tag')} found{more}."
        else:
            results = [SearchResult(name, query.digest) for name in names]
            if query.words or query.digest is not None:
                summary = f"{plural(len(results), 'repository matches', 'repositories match')}."
        token.check()
        self._show_results(query, results, summary)

    def _show_results(self, query: SearchQuery, results: Sequence[SearchResult], summary: str) -> None:
        """Fill the result list and the status line, keep the selection, and store `query`."""
        with self._lock:
            selected = None
            if self._content is not None:
                tagged = SearchResult(self._content.name, self._tag)
                selected = tagged if tagged in results else SearchResult(self._content.name)
            self._results.fill(results, selected, stay=query == self._query)
            self._query = query
            self._state.value = markup.catalog(self._index.state, summary)

    def _on_select_result(self, result: SearchResult) -> None:
        """Open the repository of a search result. A tag is always read again: the search may know a later push."""
        if self._content is None or self._content.name != result.repository or result.reference is not None:
            self._open_repository(result.repository, result.reference)

    # the selected repository

    def _open_repository(self, name: str, reference: str | None = None) -> None:
        """Show a repository, and start reading it in the background. `reference` is the tag or digest to select."""
        with self._lock:
            self._error.value = ""
            self._content = content = RepositoryContent(name)
            self._tag = reference
            self._reading = True
            set_visible(False, self._form)
            self._tags.fill(())
            self._show_repository()
        self._repository_worker.submit(partial(self._read_repository, content))

    def _read_visible_tags(self) -> None:
        """Start reading the images of the visible tags in the background, if a repository is selected."""
        with self._lock:
            content = self._content
            if content is None:
                return
            self._reading = True
            self._show_repository()
        self._repository_worker.submit(partial(self._read_repository, content))

    def _read_repository(self, content: RepositoryContent, token: CancelToken) -> None:
        """Read a repository into `content`, beginning with the visible tags, and show it or the error."""
        reader = RepositoryReader(self._registry, content, token, partial(self._on_content_change, content))
        try:
            if content.listed_at is None:
                reader.read_tags()
                with self._lock:
                    if content is not self._content:
                        return
                    if self._tag is not None and ":" in self._tag:  # a digest is shown before the tags
                        content.tags = (self._tag, *content.tags)
                        self._on_content_change(content)
                    if self._tag in content.tags:
                        self._tags.show(self._tag)
                    else:
                        self._tag = None
            with self._lock:
                visible = tuple(self._tags.visible)
            reader.read_images(visible)
            reader.compare()
        except RunbookError as error:
            self._show_error(error)
        with self._lock:
            self._reading = False
        self._on_content_change(content)

    def _on_content_change(self, content: RepositoryContent) -> None:
        """Redraw the tags and the image, unless another repository was opened meanwhile."""
        with self._lock:
            if content is self._content:
                self._tags.fill(content.tags, self._tag, stay=True)
                self._show_repository()

    def _select_tag(self, tag: str) -> None:
        with self._lock:
            self._tag = tag
            set_visible(False, self._form)
            self._show_repository()

    def _tag_row(self, tag: str) -> str:
        return markup.tag_row(self._content, tag) if self._content is not None else tag

    def _show_repository(self) -> None:
        """Redraw the heading and the selected image, and show and enable only the widgets that apply."""
        content, tag = self._content, self._tag
        self._repository_heading.value = markup.repository_heading(content, self._reading)
        if content is None or content.listed_at is None:
            tag = None
        self._image.value = markup.image(content, tag) if content is not None and tag is not None else ""
        set_visible(content is not None, self._columns, self._tags.select, self._tags.pager)
        set_visible(tag is not None, self._actions)
        self._enable_widgets()

    # actions

    def _on_delete(self) -> None:
        with self._lock:
            if self._content is not None and self._tag is not None:
                self._start_action(DeleteImage(self._content.name, self._tag))

    def _on_retag(self) -> None:
        """Start the action that tags the selected image as the form says, or show why the form is invalid."""
        with self._lock:
            if self._content is None or self._tag is None:
                return
            try:
                repository = repository_name(self._target_repository.value.strip())
                tag = tag_name(self._target_tag.value.strip())
            except RunbookError as error:
                self._form_error.value = error_message(error)
                return
            self._start_action(TagImage(self._content.name, self._tag, repository, tag))

    def _on_collect(self) -> None:
        self._start_action(CollectGarbage(self._untagged.value))

    def _start_action(self, step: ApiStep[Any, Any]) -> None:
        with self._lock:
            set_visible(False, self._form)
        self._panel.keep(None)
        self._session.start(step)

    def _on_finish(self, run: ActionRun) -> None:
        """Show the result of an action, and read again what it may have changed."""
        self._panel.keep(run)
        with self._lock:
            content, tag = self._content, self._tag
        match run.step:
            case DeleteImage(repository=repository) | TagImage(to=repository):
                self._index.forget_tags(repository)
                if isinstance(run.step, TagImage) and run.error is None:
                    self._index.add(repository)
                self._schedule_search(self._search.value)
                if content is not None and content.name == repository:
                    self._open_repository(repository, tag)
            case CollectGarbage() if run.status != REFUSED:  # it removes repositories without images
                self._read_again()
        self.show_session()

    def _open_form(self) -> None:
        """Show the form for a new tag, reset to the open repository, and dismiss the last action's result."""
        with self._lock:
            if self._content is not None:
                self._target_repository.value, self._target_tag.value = self._content.name, ""
                self._form_error.value = ""
                set_visible(True, self._form)
                self._panel.dismiss()
                self._form_anchor.reveal()

    # the session

    def show_session(self) -> None:
        """Show the current question, the running action, or the result of the last one."""
        with self._lock:
            self._panel.show()
            self._enable_widgets()

    def _enable_widgets(self) -> None:
        """Disable the actions while one runs, and all controls once the session has ended; enable the others."""
        session = self._session
        for widget in (self._delete, self._retag, self._collect, self._untagged):
            widget.disabled = session.busy or session.closed
        for widget in (self._search, self._reload, self._results.select, self._tags.select):
            widget.disabled = session.closed
