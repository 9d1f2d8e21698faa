"""The charts of the board. Their SVG is the same in JupyterLab, in Voilà and in a static export."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from runbook.pages.board.labels import Labels
from runbook.pages.board.state import MesosState, ProgressSample
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.host_names import host_name
from runbook.services.mesos.model import TaskRecord
from runbook.views import plots
from runbook.views.plots import Chart

FEW = 30
"""Maximum number of hosts that are shown one by one."""
SERIES = len(plots.COLOURS)
"""Maximum number of apps with a colour of their own."""
_OTHERS = "…"


def resources(mesos: MesosState, names: Mapping[str, str], labels: Labels) -> Chart:
    """Return a chart of each slave's resource usage or, for many slaves, a histogram of the usage."""
    slaves = [slave for slave in mesos.cluster.slaves if slave.active]
    by_host: dict[str, dict[str, float]] = {}
    by_resource: dict[str, list[float]] = defaultdict(list)
    for slave in slaves:
        host = host_name(slave, names)
        row = by_host[f"{host} {slave.id}" if host in by_host else host] = {}  # a host may run several slaves
        for name in ("cpus", "mem", "disk"):
            if total := getattr(slave.resources, name):
                resource = labels(f"{name}_short")
                row[resource] = getattr(slave.used_resources, name) / total
                by_resource[resource].append(row[resource])
    if len(slaves) <= FEW:
        return plots.shares(labels("resources_chart"), dict(sorted(by_host.items())))
    return plots.histograms(labels("resources_chart_many"), by_resource, labels("share"), labels("slave_count"))


def instances(mesos: MesosState, names: Mapping[str, str], labels: Labels) -> Chart:
    """Return a chart of the tasks on each host, by app. Of more than `FEW` hosts, only the fullest are shown."""
    hosts = {slave.id: host_name(slave, names) for slave in mesos.cluster.slaves}
    coloured_apps = _find_most_frequent(mesos.cluster.tasks)
    counts: dict[str, Counter[str]] = defaultdict(Counter, {host: Counter() for host in hosts.values()})
    for task in mesos.cluster.tasks:
        counts[hosts.get(task.slave_id, "?")][task.name if task.name in coloured_apps else _OTHERS] += 1
    fullest = sorted(counts, key=lambda host: -counts[host].total())[: FEW if len(counts) <= FEW else FEW // 2]
    return plots.stacked_rows(labels("instances_chart"), {host: counts[host] for host in sorted(fullest)})


def sample_progress(
    earlier: Iterable[ProgressSample], apps: Iterable[Mapping[str, Any]], now: float
) -> list[ProgressSample]:
    """Return a sample for each app that is deploying, and for each app in the chart whose numbers have changed.

    A deployment ends between two readings, so its last sample is not its result. A deleted app drops to 0.
    """
    last = {app: (running, wanted) for _, app, running, wanted in earlier}
    listed = list(map(MarathonApp.of, apps))
    deploying = {app.id for app in listed if app.deployments}
    counts: dict[str, tuple[int, int]] = dict.fromkeys(last, (0, 0))
    counts |= {app.id: (app.running, app.instances) for app in listed}
    return [(now, app, *count) for app, count in counts.items() if app in deploying or last.get(app, count) != count]


def progress(samples: Sequence[ProgressSample], labels: Labels) -> Chart:
    """Return a chart of each app's running instances during its deployments, with the wanted number dashed."""
    running: dict[str, list[tuple[float, int]]] = defaultdict(list)
    wanted: dict[str, list[tuple[float, int]]] = defaultdict(list)
    for time, app, count, target in sorted(samples):
        running[app].append((time, count))
        wanted[app].append((time, target))
    return plots.steps(labels("progress_chart"), running, wanted)


def failures(tasks: Sequence[TaskRecord], labels: Labels) -> Chart:
    """Return a chart of the tasks that failed over time, by app. A task without a time of its end is left out."""
    ended = [(task.ended, task.name) for task in tasks if task.ended]
    return plots.count_over_time(labels("failures_chart"), ended, _OTHERS)


def _find_most_frequent(tasks: Iterable[TaskRecord]) -> set[str]:
    """Return the names of the tasks that get a colour of their own; the last colour is for all others."""
    return {name for name, _ in Counter(task.name for task in tasks).most_common(SERIES - 1)}
