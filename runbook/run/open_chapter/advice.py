"""The next action as a notebook shows it: a link to a notebook and its settings, in place of a command.

Hints and records have commands for a terminal. One without a notebook of its own becomes a cell.
"""

import json
import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from urllib.parse import quote

from IPython.core.getipython import get_ipython
from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.paths import upwards
from runbook.engine.modes import Mode
from runbook.errors import ParameterError
from runbook.run.cells import notebook_copy
from runbook.run.notebooks import Notebook
from runbook.views.next_action import NextAction

RUN_ALL = "run all cells again"
_NOTEBOOKS = {
    "status": "operations/investigate",
    "board": "operations/cluster_board",
    "console": "operations/registry_console",
    "check": "00_*",
}
"""The notebook that does what a command does. The other commands name their own."""
_OF_BACKUP = frozenset({"list", "verify", "prune", "extract", "keygen", "timers"})
"""The words after `runbook backup` that make it another command."""
_OF_EVERY_RUN = ("site_file", "reason")
_ANOTHER_RUN = re.compile(r"repeat th(?:is|e) (?:command|operation)|run the notebook again|rerun the chapter")
_CODE = re.compile(r"(`[^`]*`|(?<= )-p \w+=[^\s,;]+|(?<= )--[a-z][a-z-]+)")


@dataclass(frozen=True)
class Visit:
    """A notebook, and the parameters with which it does what a command does."""

    notebook: Path
    settings: Mapping[str, object]


@dataclass(frozen=True)
class NotebookAdvice:
    """Renders actions for the `running` notebook. `values` are its variables.

    `holds_lock`: it must be finished before another one can apply.
    """

    running: Path | None
    holds_lock: bool = False
    values: Mapping[str, object] = field(default_factory=dict)

    @classmethod
    def here(cls, *, holds_lock: bool) -> NotebookAdvice:
        shell = get_ipython()
        return cls(notebook_copy.find_running(), holds_lock, shell.user_ns if shell else {})

    def render_actions(self, actions: Sequence[NextAction]) -> Markup:
        """Return the actions as HTML, one below the other."""
        return html(t"{[html(t'<div>{self._render_action(action)}</div>') for action in actions if action]}")

    @property
    def _directory(self) -> Path:
        return self.running.parent if self.running else Path.cwd()

    @property
    def _root(self) -> Path:
        """The directory of the chapters."""
        if self.running is None:
            return upwards("notebooks")
        return self._directory.parent if self._directory.name == "operations" else self._directory

    def _render_action(self, action: NextAction) -> Markup:
        action = replace(action, text=_ANOTHER_RUN.sub(RUN_ALL, action.text))
        commands = action.command.splitlines()
        text = re.sub(r"(?i) ?\brun:$", "", action.sentence)
        sentence = self.render_text(text)
        if action.host:
            return html(t"{sentence}<br><code>{action.command}</code>")
        steps = [self._render_command(command) for command in commands]
        if not steps:
            return sentence
        joined = Markup("<br>Then ").join(steps)
        return html(t"{sentence} {joined if text.endswith((':', ',', 'then')) else joined[:1].upper() + joined[1:]}")

    def render_text(self, text: str) -> Markup:
        """Return a sentence with a link in place of each command that has a notebook, and settings in place of `-p`."""
        parts = []
        for position, part in enumerate(_CODE.split(text)):
            code = part.strip("`")
            if position % 2 == 0:
                parts.append(html(t"{part}"))
            elif code.startswith("-p "):
                parts.append(_render_settings(dict([code[3:].partition("=")[::2]])))
            elif code.startswith("--"):  # an option that is a variable here
                name = code[2:].replace("-", "_")
                parts.append(html(t"<code>{name if name in self.values else code}</code>"))
            elif visit := self._find_visit(code):
                settings = html(t" with {_render_settings(visit.settings)}") if visit.settings else ""
                parts.append(html(t"{self._render_link(visit)}{settings}"))
            else:
                parts.append(html(t"<code>{code}</code>"))
        return html(t"{parts}")

    def _render_command(self, command: str) -> Markup:
        """Return the words that follow an action's sentence, in place of its command."""
        if " --resume " in command:
            return Markup(f"{RUN_ALL}.")
        visit = self._find_visit(command)
        if visit is None:
            program = shlex.quote(str(Path(sys.executable).with_name("runbook")))
            cell = re.sub(r"^runbook(?= )", lambda _: program, command)
            return html(t"run this in a new cell:<br><code>!{cell}</code>")
        settings = html(t"set {_render_settings(visit.settings)}") if visit.settings else ""
        if visit.notebook == self.running:
            return html(t"{settings} in the first cell, and run all cells.") if settings else Markup(f"{RUN_ALL}.")
        applies = self.holds_lock and visit.settings.get("mode") == Mode.APPLY
        release = "run the last cell of this notebook, which releases the lock. Then " if applies else ""
        steps = Markup(", ").join(filter(None, [html(t"open {self._render_link(visit)}"), settings]))
        others = ", leave its other parameters at their defaults" if settings else ""
        return html(t"{release}{steps}{others}, and run all cells.")

    def _render_link(self, visit: Visit) -> Markup:
        if visit.notebook == self.running:
            return Markup("this notebook")
        target = quote(os.path.relpath(visit.notebook, self._directory))
        return html(t'the notebook <a href="{target}">{visit.notebook.stem}</a>')

    def _find_visit(self, command: str) -> Visit | None:
        """Return the notebook for a command of the runbook; None if there is none that takes all its options."""
        try:
            name, settings = _translate(shlex.split(command))
            notebook = min(self._root.glob(f"{name}.ipynb"), default=None) if name else self.running
            defaults = Notebook(notebook).defaults if notebook else {}
        except ValueError, OSError, ParameterError:
            return None
        if notebook is None or not settings.keys() <= defaults.keys():
            return None
        if notebook != self.running:
            return Visit(notebook, settings)
        # A command has none of the failed run's selections and approvals.
        others = {name: value for name, value in defaults.items() if name not in (*settings, *_OF_EVERY_RUN)}
        reset = {name: value for name, value in others.items() if self.values.get(name, value) != value}
        return Visit(notebook, settings | reset)


def _translate(words: Sequence[str]) -> tuple[str, dict[str, str]]:
    """Return the pattern of a command's notebook, empty for the running one, and its settings. Raises ValueError."""
    program, verb, *rest = words
    settings, arguments = _split_options(rest)
    if program != "runbook" or (verb == "backup" and _OF_BACKUP.intersection(arguments)):
        raise ValueError(words)
    if verb == "operate" and arguments:
        return f"operations/{arguments[0]}", {**settings, "mode": settings.get("mode", Mode.PLAN)}
    if verb in ("restore", "backup"):
        default = Mode.APPLY if verb == "backup" else Mode.PLAN
        return f"operations/{verb}", {**settings, "mode": settings.get("mode", default)}
    if verb in _NOTEBOOKS:
        return _NOTEBOOKS[verb], settings
    chapter = settings.pop("chapters", "")
    # A notebook runs on all hosts, so its plan must be read first.
    mode = Mode.PLAN if settings.pop("hosts", "") else Mode(verb)
    return (f"{int(chapter):02}_*" if chapter else ""), {"mode": mode, **settings}


def _split_options(words: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """Return the options of a command as parameters of a notebook, and its other words. Raises ValueError."""
    settings, arguments = {}, []
    remaining = iter(words)
    for word in remaining:
        if not word.startswith("-"):
            arguments.append(word)
        elif (value := next(remaining, "-")).startswith("-"):
            raise ValueError(word)
        elif word == "-p":
            name, value = value.split("=", 1)
            settings[name] = value
        else:
            settings[{"--identity": "identities"}.get(word, word[2:].replace("-", "_"))] = value
    return settings, arguments


def _render_settings(settings: Mapping[str, object]) -> Markup:
    """Return assignments as the first cell of a notebook has them, with texts in double quotes."""
    cells = []
    for name, value in settings.items():
        literal = json.dumps(value, ensure_ascii=False) if isinstance(value, str) else repr(value)
        cells.append(html(t"<code>{name} = {literal}</code>"))
    return Markup(", ").join(cells)
