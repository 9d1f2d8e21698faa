"""Run collected tests in forked processes, with or without a mutant. A fork saves the seconds that imports take."""

import gc
import multiprocessing
import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from importlib import import_module
from multiprocessing.connection import Connection
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol
from coverage import Coverage

from tests.mutation.mutants import Mutant
from tests.support.paths import CHECKOUT


@contextmanager
def _forked(work: Callable[[Connection], None]) -> Iterator[Connection]:
    """Call `work` in a child, and yield what it sends. The child and its processes end with the block."""
    receiver, sender = multiprocessing.Pipe(duplex=False)

    def in_own_group() -> None:
        os.setpgid(0, 0)
        work(sender)

    child = multiprocessing.get_context("fork").Process(target=in_own_group)
    child.start()
    sender.close()
    try:
        yield receiver
    finally:
        with suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
        child.kill()
        child.join()
        receiver.close()


def _outcomes(items: Sequence[pytest.Item], before: Callable[[pytest.Item], None]) -> Iterator[bool]:
    """Run the tests, and yield for each whether it has passed."""
    for item, following in zip(items, [*items[1:], None], strict=True):
        before(item)
        yield not any(report.failed for report in runtestprotocol(item, log=False, nextitem=following))


def measure(items: Sequence[pytest.Item], paths: Iterable[str]) -> dict[str, dict]:
    """Return the `seconds` of each test, and the `lines` that it runs in `paths`. Exit if a test fails."""

    def work(sender: Connection) -> None:
        coverage = Coverage(data_file=None, config_file=False, include=[str(CHECKOUT / path) for path in paths])
        coverage.set_option("run:disable_warnings", ["no-data-collected"])
        coverage.set_option("run:core", "ctrace")  # the default core has no contexts
        coverage.start()
        tests, started = {}, time.monotonic()
        for item, passed in zip(items, _outcomes(items, lambda i: coverage.switch_context(i.nodeid)), strict=True):
            tests[item.nodeid] = {"passed": passed, "seconds": time.monotonic() - started, "lines": {}}
            started = time.monotonic()
        coverage.stop()
        data = coverage.get_data()
        for file in data.measured_files():
            for line, contexts in data.contexts_by_lineno(file).items():
                for test in filter(None, contexts):
                    tests[test]["lines"].setdefault(os.path.relpath(file, CHECKOUT), []).append(line)
        sender.send(tests)

    with _forked(work) as receiver:
        tests = receiver.recv()
    if failed := [name for name, test in tests.items() if not test["passed"]]:
        raise SystemExit(f"these tests fail without a mutant: {', '.join(failed)}")
    return tests


@cache
def _functions_of(path: str) -> list[FunctionType]:
    file = import_module(path.removesuffix(".py").replace("/", ".")).__file__
    if file != str(CHECKOUT / path):
        raise SystemExit(f"{path} is imported from {file}, not from this checkout")
    gc.unfreeze()
    functions = [value for value in gc.get_objects() if type(value) is FunctionType]
    gc.freeze()
    return [function for function in functions if function.__code__.co_filename == file]


def _codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def first_failure(tests: Sequence[tuple[pytest.Item, float]], mutant: Mutant | None) -> tuple[str, bool] | None:
    """Return the first test that fails, and whether it hangs; None if all pass. Each has its usual seconds."""
    if not tests:
        return None
    replacements = []
    if mutant is not None:
        codes = _codes(compile(mutant.source, str(CHECKOUT / mutant.path), "exec", dont_inherit=True))
        code = next(code for code in codes if code.co_qualname == mutant.function)
        functions = _functions_of(mutant.path)
        replacements = [(function, code) for function in functions if function.__code__.co_qualname == mutant.function]
        assert replacements, f"{mutant.function} is not loaded"

    def work(sender: Connection) -> None:
        for function, code in replacements:
            function.__code__ = code
        for passed in _outcomes([item for item, _ in tests], lambda item: None):
            sender.send(passed)
            if not passed:
                return

    with _forked(work) as receiver:
        for item, seconds in tests:
            if not receiver.poll(10 + 5 * seconds):
                return item.nodeid, True
            try:
                passed = receiver.recv()
            except EOFError:  # the mutant has ended the process
                passed = False
            if not passed:
                return item.nodeid, False
    return None
