"""Comparisons with the parameters as lines for a terminal."""

from collections.abc import Iterator, Sequence

from runbook._util.wording import first, plural
from runbook.cluster.causes.text import first_line
from runbook.overview.changed import Comparison, StepDifference

STEPS = 4
"""The most differences that are shown for one host or app."""
DIFF_LINES = 6
"""The most lines that are shown of one difference."""


def comparison_lines(comparisons: Sequence[Comparison]) -> Iterator[str]:
    """Yield each difference beside the last error of its program. Hosts with the same lines share them."""
    if any(comparison.differences for comparison in comparisons):
        yield "Compared with the parameters (- current, + desired). A difference may be the cause, or be unrelated:"
    else:
        yield "Compared with the parameters:"
    subjects: dict[tuple[str, tuple[str, ...]], list[str]] = {}
    for comparison in sorted(comparisons, key=lambda comparison: not comparison.differences):
        subjects.setdefault((comparison.part, tuple(_describe_comparison(comparison))), []).append(comparison.subject)
    for (part, (verdict, *details)), names in subjects.items():
        yield f"  {first(names, 5)} ({part}): {verdict}"
        yield from (f"    {first_line(line)}" for line in details)


def _describe_comparison(comparison: Comparison) -> Iterator[str]:
    """Yield a verdict, then lines for the first differences, for what was not compared, and the last error."""
    if comparison.differences:
        yield plural(len(comparison.differences), "difference")
    elif comparison.not_compared:
        yield "not fully compared"
    else:
        yield "no difference"
    for difference in comparison.differences[:STEPS]:
        yield from _describe_difference(difference)
    if len(comparison.differences) > STEPS:
        yield "--json has the other differences"
    if comparison.not_compared:
        yield f"not compared: {comparison.not_compared[0]}"
    if comparison.last_error:
        yield f"last error: {comparison.last_error}"


def _describe_difference(difference: StepDifference) -> Iterator[str]:
    """Yield the changed lines of a diff. The summary, which reads like advice, is used only without a usable diff."""
    signed = [line for line in difference.diff.splitlines() if line.startswith(("-", "+"))]
    lines = [line for line in signed if not line.startswith(("--- ", "+++ "))]
    if difference.is_foreign or not lines:
        yield f"{difference.step}: {difference.summary}"
        return
    yield difference.step
    yield from (f"  {line}" for line in lines[:DIFF_LINES])
    if rest := lines[DIFF_LINES:]:
        yield f"  and {plural(len(rest), 'further line')}"
