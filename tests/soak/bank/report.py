"""The texts of the bank: a line for each round, the counts and the violations."""

from collections import Counter
from collections.abc import Iterable

from .judge import Violation, concurrent, outcome
from .observations import Observations, Played


def round_line(played: Played) -> str:
    results = (
        f"{run.operation} {outcome(run)} ({run.end - run.begin:.0f} s, {len(concurrent(run))} commits)"
        for run in played.runs
    )
    return f"round {played.number} on {played.server}, {played.plot}: {'; '.join(results)}"


def counts(seen: Observations) -> list[str]:
    """Return how much the bank did on each server."""
    lines = []
    for server in sorted({played.server for played in seen.rounds}):
        runs = [run for played in seen.rounds if played.server == server for run in played.runs]
        restores = [run for run in runs if run.operation == "restore"]
        values = {
            "backups": _counted(outcome(run) for run in runs if run.operation == "backup"),
            "restores": _counted(map(outcome, restores)),
            "restores during which clients committed": _counted(outcome(run) for run in restores if concurrent(run)),
            "acknowledged commits": sum(len(run.commits) for run in runs),
            "errors of clients": sum(len(run.errors) for run in runs),
        }
        lines += [f"{server}: {name}: {value or 'none'}" for name, value in values.items()]
    return lines


def violation_line(violation: Violation) -> str:
    place = f" ({violation.log})" if violation.log else ""
    return f"VIOLATION {violation.rule}: {violation.text}{place}"


def _counted(names: Iterable[str]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(Counter(names).items()))
