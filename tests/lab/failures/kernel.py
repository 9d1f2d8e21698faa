"""A kernel that gets the requests of JupyterLab's Run All, and the text that a person sees in its cells."""

import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from html.parser import HTMLParser
from pathlib import Path
from queue import Empty
from subprocess import DEVNULL

import nbformat
from jupyter_client.manager import start_new_kernel

from tests.lab.troubles.terminal import Screen
from tests.support.lab.asking import PATIENCE

_BLOCKS = ("p", "div", "pre", "tr", "li", "br", "dt", "summary", "details", "table", "h1", "h2", "h3", "h4")
_END = "\0"
"""Marks the end of a cell in a grid, whose rows have a label and a text."""
_ROW = re.compile(rf"(?m)^(.*:){_END}\n([^{_END}]+?)\n?{_END}\n")


class Kernel:
    """The kernel of one notebook. As a context manager, it shuts down at the end."""

    def __init__(self, notebook: Path, environment: Mapping[str, str]) -> None:
        self._cells = [cell for cell in nbformat.read(notebook, as_version=4).cells if cell.cell_type == "code"]
        variables = {**environment, "JPY_SESSION_NAME": str(notebook)}
        self._manager, self._client = start_new_kernel(cwd=notebook.parent, env=variables, stderr=DEVNULL)

    def __enter__(self) -> Kernel:
        return self

    def __exit__(self, *error: object) -> None:
        self._client.stop_channels()
        self._manager.shutdown_kernel()

    def run_all(self, values: Mapping[str, object], approves: bool, stops: Callable[[], object]) -> Screen:
        """Run up to the first error. Return the cells with a failure, and the last. Press stop if `stops` holds."""
        texts = []
        for cell in self._cells:
            code = cell.source
            if "parameters" in cell.metadata.get("tags", []):
                code += "".join(f"\n{name} = {value!r}" for name, value in values.items())
            screen = self._run(code, cell.id, approves, stops)
            texts.append(screen.text)
            if screen.status:
                break
        return Screen(screen.status, "\n".join([*(text for text in texts[:-1] if "✗" in text), texts[-1]]))

    def run_last_cell(self) -> Screen:
        return self._run(self._cells[-1].source, self._cells[-1].id, True, bool)

    def _run(self, code: str, cell: str, approves: bool, stops: Callable[[], object]) -> Screen:
        client, deadline = self._client, time.monotonic() + PATIENCE
        request = client.session.msg("execute_request", {"code": code, "silent": False, "allow_stdin": True})
        request["metadata"] = {"cellId": cell}
        client.shell_channel.send(request)
        outputs: dict[str, str] = {}
        while time.monotonic() < deadline:
            with suppress(Empty):
                prompt = client.get_stdin_msg(timeout=0)["content"]["prompt"]
                client.input(re.search(r"Type (\S+) to approve", prompt)[1] if approves else "no")
            try:
                message = client.get_iopub_msg(timeout=0.3)
            except Empty:
                if stops():
                    self._manager.interrupt_kernel()
                continue
            content = message["content"]
            if message["parent_header"].get("msg_id") != request["msg_id"]:
                continue
            if content.get("execution_state") == "idle":
                while (reply := client.get_shell_msg(timeout=PATIENCE))["msg_type"] != "execute_reply":
                    continue
                text = "\n".join([f"In: {code}\n", *filter(None, outputs.values())])
                return Screen(int(reply["content"]["status"] != "ok"), text + "\n")
            if message["msg_type"] == "clear_output":
                outputs.clear()
            outputs[content.get("transient", {}).get("display_id", message["msg_id"])] = _to_text(content)
        raise TimeoutError(f"the cell does not end: {code}\n{outputs}")


def _to_text(content: dict) -> str:
    data = content.get("data", {})
    if "text/html" in data:
        page = _Page()
        page.feed(data["text/html"])
        lines = "\n".join(line.rstrip() for line in page.text.splitlines() if line.strip())
        return _ROW.sub(_align_row, lines + "\n").replace(_END, "").rstrip()
    text = content.get("text") or "\n".join(content.get("traceback", ())) or data.get("text/plain", "")
    return re.sub(r"\x1b\[[0-9;]*m", "", text).rstrip()


def _align_row(row: re.Match) -> str:
    first, *further = row[2].splitlines()
    return "".join([f"  {row[1]:<12} {first}\n", *(f"{'':15}{line}\n" for line in further)])


class _Page(HTMLParser):
    """Reduces HTML to lines, with the targets of links. Of a closed fold, only the summary remains."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""
        self._open: list[tuple[str, dict]] = []

    def handle_starttag(self, tag: str, attributes: list) -> None:
        self._write("\n" if tag in _BLOCKS else "  " if tag in ("td", "th", "dd") else "")
        if tag not in ("br", "hr", "img", "input", "wbr", "col"):
            self._open.append((tag, dict(attributes)))
        self._write("▸ " if tag == "summary" else "")

    def handle_endtag(self, tag: str) -> None:
        if self._open and self._open[-1][0] == tag:
            _, attributes = self._open.pop()
            if self._open and "display:grid" in self._open[-1][1].get("style", ""):
                self._write(_END)
            self._write(f" <{attributes.get('href')}>" if tag == "a" else "\n" if tag in _BLOCKS else "")

    def handle_data(self, data: str) -> None:
        keeps_lines = any(tag == "pre" or "space:pre" in given.get("style", "") for tag, given in self._open)
        self._write(data if keeps_lines else re.sub(r"\s+", " ", data))

    def _write(self, text: str) -> None:
        tags = [tag for tag, _ in self._open]
        folds = sum(tag == "details" and "open" not in given for tag, given in self._open)
        if folds <= tags.count("summary") and not {"style", "script"} & {*tags}:
            self.text += text
