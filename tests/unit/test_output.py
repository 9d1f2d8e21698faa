"""The output of notebooks: every line arrives, and a stalled reader stops no kernel."""

import io
import os
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import nbformat
import pytest
import zmq
from ipykernel.iostream import IOPubThread, OutStream
from jupyter_client.session import Session
from nbformat.v4 import new_code_cell, new_notebook
from rich.console import Console

from runbook import events, output
from runbook.engine.modes import Mode
from runbook.run.kernels import execution
from runbook.run.rollout import run
from runbook.secrets import register
from tests.support.running.notebook_runs import FIXTURES, SITE

WINDOW = 10
"""Messages that each side of the socket keeps: 1,000 in a kernel."""


class Kernel:
    """The output thread of a kernel, and a reader that subscribes to it."""

    def __init__(self) -> None:
        self.context: zmq.Context[Any] = zmq.Context()
        self.session = Session(key=b"")
        socket = self.context.socket(zmq.XPUB)
        socket.sndhwm = WINDOW
        socket.bind("inproc://output")
        self.thread = IOPubThread(socket, session=self.session)
        self.publisher = output.Publisher(self.thread, self.session)
        self.thread.start()
        self.thread.schedule(self.publisher.install)
        self.parent = self.session.msg("execute_request")
        self.reader = self.context.socket(zmq.SUB)
        self.reader.rcvhwm = WINDOW
        self.reader.connect("inproc://output")
        self.reader.subscribe(b"")
        assert self.read()["msg_type"] == "iopub_welcome"

    def print(self, stream: str, *lines: str) -> None:
        """Print lines like a cell, flushing each."""
        with OutStream(self.session, self.thread, stream, watchfd=False) as out:
            out.set_parent(self.parent)
            for line in lines:
                out.write(line)
                out.flush()

    def display(self, text: str) -> None:
        """Display a value like a cell."""
        content = {"data": {"text/plain": text}, "metadata": {}}
        self.session.send(self.thread.background_socket, "display_data", content, parent=self.parent, ident=b"display")

    def read(self, seconds: float = 10) -> dict[str, Any]:
        """Read the next message."""
        assert self.reader.poll(seconds * 1000), "no message"
        _, frames = self.session.feed_identities(self.reader.recv_multipart())
        message: dict[str, Any] = self.session.deserialize(frames)
        return message

    def wait(self) -> None:
        """Return when the output thread has processed everything so far."""
        done: list[bool] = []
        self.thread.schedule(lambda: done.append(True))
        while not done:
            time.sleep(0.01)

    def close(self) -> None:
        task = self.thread._event_pipe_gc_task
        assert task is not None
        self.thread.schedule(task.cancel)  # stop() leaves it pending, which asyncio reports on stderr
        self.wait()
        self.thread.stop()
        self.thread.close()
        self.reader.close()
        self.context.destroy(linger=0)


@pytest.fixture
def kernel() -> Iterator[Kernel]:
    kernel = Kernel()
    yield kernel
    kernel.close()


def text_of(message: dict[str, Any]) -> str:
    content = message["content"]
    return str(content["text"] if message["msg_type"] == "stream" else content["data"]["text/plain"])


def test_secrets_are_masked_in_displays_and_in_text_that_a_flush_splits(kernel: Kernel) -> None:
    register('Zk8"split-Vq31xT')
    kernel.print("stdout", "login Zk8", '"split-', "Vq31xT, and Zk")
    kernel.display('shown Zk8"split-Vq31xT')
    texts = [text_of(kernel.read())]
    while not texts[-1].startswith("shown"):
        texts.append(text_of(kernel.read()))
    assert "".join(texts) == "login ***, and Zkshown ***"


def test_text_in_quick_succession_is_joined_in_order(kernel: Kernel) -> None:
    numbers = [f"{number}\n" for number in range(500)]
    messages: list[dict[str, Any]] = []

    def read() -> None:
        while "".join(map(text_of, messages)).count("é") < 2:
            messages.append(kernel.read())

    with ThreadPoolExecutor() as pool:  # on a busy machine, the messages do not fit into the windows
        reading = pool.submit(read)
        kernel.print("stdout", *numbers)
        kernel.print("stderr", "error\n")
        kernel.print("stdout", "after it\n")
        kernel.display("a value")
        kernel.print("stdout", "é\n", "é\n")
        reading.result()
    assert "".join(map(text_of, messages)) == "".join([*numbers, "error\n", "after it\n", "a value", "é\n" * 2])
    assert len(messages) < 100


def test_a_slow_reader_gets_every_message(kernel: Kernel) -> None:
    """Without ZMQ_XPUB_NODROP, messages beyond both windows are dropped."""
    texts = [str(number) for number in range(5 * WINDOW)]
    for text in texts:
        kernel.display(text)
    time.sleep(0.1)
    assert [text_of(kernel.read()) for _ in texts] == texts


def test_output_for_a_stalled_reader_is_cut_and_counted(
    monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]
) -> None:
    monkeypatch.setattr(output, "PATIENCE", 0.2)
    monkeypatch.setattr(output, "RETRY", 0.05)
    kernel = Kernel()
    try:
        count = 5 * WINDOW
        for number in range(count):
            kernel.display(str(number))
        kernel.wait()  # although nothing reads
        monkeypatch.setattr(output, "_publisher", kernel.publisher)
        output.report_cut()  # as a chapter does that ends before its reader continues

        texts = [text_of(kernel.read())]
        while not texts[-1].startswith("runbook: "):
            texts.append(text_of(kernel.read()))
        *numbers, notice = texts
        match = re.match(r"runbook: (\d+) messages \(\d+ bytes\) of output were cut here", notice)
        assert match is not None
        cut = int(match[1])
        assert cut > 0
        assert numbers == [str(number) for number in range(count - cut)]
        assert [(event["event"], event["messages"]) for event in emitted] == [("output_cut", cut)]
    finally:
        kernel.close()


LINES = 5000
CELLS = (
    "import practice\nchapter = practice.Chapter.open(site_file, mode, approve_all=approve_all)",
    f"for number in range({LINES}): print('line', number, flush=True)",
    "for number in range(10): display({'text/plain': 'x' * 20_000}, raw=True)",
    "print('after it')\nfrom runbook import output\noutput._publisher._unreported = (3, 100)\nchapter.finish()",
)


@pytest.mark.slow
def test_a_rollout_keeps_every_line_and_counts_what_is_cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(FIXTURES), os.environ.get("PYTHONPATH", "")]))
    monkeypatch.setattr(execution, "LARGEST_OUTPUT", 60_000)
    parameters = "site_file = 'site.yml'\nmode = 'plan'\napprove_all = False"
    notebook = new_notebook(
        cells=[new_code_cell(parameters, metadata={"tags": ["parameters"]}), *map(new_code_cell, CELLS)],
        metadata={"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}},
    )
    (tmp_path / "notebooks").mkdir()
    nbformat.write(notebook, tmp_path / "notebooks" / "01_prints.ipynb")
    finished = run.rollout(
        SITE,
        mode=Mode.PLAN,
        outputs=tmp_path / "outputs",
        notebooks=tmp_path / "notebooks",
        console=Console(file=io.StringIO()),
    )
    assert finished.status == 0
    *_, prints, shows, last = nbformat.read(finished.directory / "01_prints.ipynb", as_version=4).cells
    printed = "".join(part.text for part in prints.outputs)
    assert printed.splitlines() == [f"line {number}" for number in range(LINES)]
    assert [part.output_type for part in shows.outputs] == ["display_data"] * 3 + ["stream"]
    assert shows.outputs[-1].text.startswith("runbook: 7 messages (140000 characters) of output were cut here")
    assert last.outputs[0].text == "after it\n"
    assert sorted(finished.history.notes) == [
        "3 messages (100 bytes) of a cell's output were cut",
        "7 messages (140000 characters) of a cell's output were cut",
    ]


def test_programs_other_than_kernels_are_not_affected() -> None:
    output.keep_all()
    output.report_cut()
    assert output._publisher is None
