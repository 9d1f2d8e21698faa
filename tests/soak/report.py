"""The texts of a soak: its timeline, its counts and its violations."""

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator

from .judge import Violation, ended_tasks, rolled_back
from .observations import Observations, Run


def clock(seen: Observations, time: float) -> str:
    """Return minutes and seconds since the soak began."""
    minutes, seconds = divmod(max(0, round(time - seen.begin)), 60)
    return f"{minutes:02}:{seconds:02}"


def result(run: Run) -> str:
    """Describe how a command ended."""
    gates = _counted(f"{gate['name']} {gate['answer']}" for gate in run.having("gate"))
    parts = [
        "killed" if run.killed else f"status {run.status}",
        f"{len(run.having('step', status='changed'))} changed",
        *([f"gates: {gates}"] if gates else []),
        run.record or "no record",
    ]
    return "; ".join(parts)


def violation(seen: Observations, found: Violation) -> str:
    return f"{clock(seen, found.time)} VIOLATION {found.rule}: {found.text}"


def timeline(seen: Observations) -> list[str]:
    """Return a line for everything that happened, in the order of time."""
    return [f"{clock(seen, time)} {text}" for time, text in sorted(_happenings(seen))]


def counts(seen: Observations) -> list[str]:
    """Return how much the soak did and saw."""
    runs = seen.runs
    longest = {
        outage.service: outage.end - outage.begin for outage in sorted(seen.outages, key=lambda o: o.end - o.begin)
    }
    values = {
        "rounds": len({run.round for run in runs if not run.duty}),
        "commands": _counted(f"{run.command.operation or 'rollout'} {run.command.mode}" for run in runs),
        "with a record": _counted(run.command.follows for run in runs if run.command.follows and run.record),
        "ends": _counted("killed" if run.killed else f"status {run.status}" for run in runs),
        "gates": _counted(gate["answer"] for run in runs for gate in run.having("gate")),
        "faults": _counted(injection.fault.kind for injection in seen.injections),
        "scalings by somebody else": len(seen.scalings),
        "acknowledged writes": ", ".join(f"{store} {len(writes)}" for store, writes in seen.writes.items()),
        "rows that restores rolled back": len({number for run in runs for number in rolled_back(seen, run)}),
        "daemons that were ended": _counted(life.name for life in seen.daemons if life.gone and not life.exited),
        "daemons that exited": _counted(life.name for life in seen.daemons if life.exited),
        "leaders": _counted(service for _, service, _ in seen.leaders),
        "tasks ended by": _counted(cause or "nothing known" for _, cause in ended_tasks(seen)),
        "longest outages": ", ".join(f"{service} {seconds:.0f} s" for service, seconds in sorted(longest.items())),
        "backups": _counted(
            "before a restore" if saved.before_restore else "complete" if saved.complete else "partial"
            for saved in {name: saved for run in runs for name, saved in run.after.backups.items()}.values()
        ),
        "records": _counted("intact" if audit.verified and not audit.breaks else "modified" for audit in seen.audits),
    }
    return [f"{name}: {value or 'none'}" for name, value in values.items()]


def _happenings(seen: Observations) -> Iterator[tuple[float, str]]:
    for run in seen.runs:
        yield run.begin, f"runbook {shlex.join(run.words)}"
        yield run.end, f"  {result(run)}"
    for injection in seen.injections:
        fault = injection.fault
        yield injection.begin, f"fault: {fault.daemon} on {fault.host} is {fault.kind}"
        if injection.end:
            yield injection.end, f"healed: {fault.daemon} on {fault.host}"
    for scaling in seen.scalings:
        yield scaling.time, f"somebody scales {scaling.scale.app} from {scaling.before} to {scaling.scale.instances}"
    for daemon in seen.daemons:
        if daemon.absent:
            yield daemon.first, f"    {daemon.name} on {daemon.host} started"
        if daemon.gone:
            yield daemon.last, f"    {daemon.name} on {daemon.host} {'exited' if daemon.exited else 'was ended'}"
    for task, cause in ended_tasks(seen):
        yield task.last, f"    {task.id} on {task.host} ended: {cause or 'not explained'}"
    for time, service, host in seen.leaders:
        yield time, f"    {service} on {host} leads"
    for outage in seen.outages:
        yield outage.begin, f"    no {outage.service} for {outage.end - outage.begin:.0f} s"


def _counted(names: Iterable[str]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(Counter(names).items()))
