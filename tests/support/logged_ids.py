"""The causes of the catalogue that log lines reveal."""

from collections.abc import Iterable

from runbook.cluster.causes import Area, logged
from runbook.cluster.causes.catalogue import causes_of

OF_MESOS = (Area.MASTERS, Area.SLAVES, Area.APPS)


def logged_ids(lines: Iterable[str], *areas: Area) -> list[str]:
    """Return the ids of the causes of these areas, or of Mesos and its tasks. As in a rule, `daemon.*` comes last."""
    ids = [cause.id for cause, _ in logged(lines, causes_of(areas or OF_MESOS))]
    return [name for name in ids if not name.startswith("daemon.")] or ids
