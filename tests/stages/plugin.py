"""A plugin of pytest that keeps the result of each test file, and leaves out the files that have passed."""

from collections import Counter, defaultdict
from collections.abc import Iterable

import pytest
from xdist.workermanage import WorkerController

from .results import Result, Stage


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stage", metavar="COMMIT:NAME", help="the stage of `make test-all` that this run belongs to")


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        passed = config.workerinput["passed_files"]
    else:
        stage = Stage(config.rootpath, *config.getoption("stage").split(":", 1))
        passed = stage.passed()
        config.pluginmanager.register(_Recorder(stage))
    config.pluginmanager.register(_Selection(passed))


def _file_of(nodeid: str) -> str:
    return nodeid.partition("::")[0]


class _Selection:
    """Deselects the files that have passed. If all have, the stage did not end well for another reason: all run."""

    def __init__(self, passed: set[str]) -> None:
        self._passed = passed

    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput["passed_files"] = self._passed  # a worker that replaces a crashed one must select the same

    @pytest.hookimpl(trylast=True)  # after the selection by marks
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        remaining = [item for item in items if _file_of(item.nodeid) not in self._passed]
        if remaining:
            config.hook.pytest_deselected(items=[item for item in items if _file_of(item.nodeid) in self._passed])
            items[:] = remaining


class _Recorder:
    """Keeps a failure at once, and a pass when the last test of the file has passed and is torn down."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._is_commit = stage.is_checked_out()
        self._selected: Counter[str] = Counter()
        self._passed: defaultdict[str, set[str]] = defaultdict(set)
        self._seconds: defaultdict[str, float] = defaultdict(float)
        self._failed: set[str] = set()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._selected = Counter(_file_of(item.nodeid) for item in session.items)

    def pytest_xdist_node_collection_finished(self, ids: Iterable[str]) -> None:
        self._selected = Counter(map(_file_of, ids))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = _file_of(report.nodeid)
        if file in self._failed:
            return
        self._seconds[file] += report.duration
        if report.failed:
            self._failed.add(file)
            self._stage.add(Result(file, passed=False))
        elif report.outcome == "rerun":  # of a test with the mark `flaky`, which may still pass
            self._stage.add(Result(file, passed=False))
        elif report.passed and report.when == "call":
            self._passed[file].add(report.nodeid)
        elif report.passed and report.when == "teardown" and len(self._passed[file]) == self._selected[file]:
            self._is_commit = self._is_commit and self._stage.is_checked_out()  # an undone edit stays imported
            if self._is_commit:
                self._stage.add(Result(file, True, round(self._seconds[file], 1), self._selected[file]))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if not self._is_commit:
            print("\nthe checkout was modified during the tests: later results do not count")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
