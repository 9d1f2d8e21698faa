"""`pytest -p tests.support.no_skips`: a skipped test or module fails. CI and `make test-all` use it."""

from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    return _failed_if_skipped((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    return _failed_if_skipped((yield))


def _failed_if_skipped[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    if report.skipped and isinstance(report.longrepr, tuple):  # an expected failure has a traceback instead
        file, line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"{reason} ({file}:{line}); this run allows no skip"
    return report
