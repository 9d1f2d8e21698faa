"""The data of a live panel in the columns of the table that its chapter returns.

A value that the panel does not read is missing. It is never taken from an earlier reading.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from runbook._util.wording import plural
from runbook.overview.daemon_states import instance_state, master_state
from runbook.pages.board.state import MarathonState, MastersState, MesosState, RegistryState
from runbook.run.live.panels import PanelName
from runbook.services.common.typed_table import typed_table
from runbook.services.marathon.apps.own_apps import undeclared
from runbook.services.marathon.instances.checks import Instances
from runbook.services.marathon.tables import list_apps
from runbook.services.mesos.election import Election
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.registrations import Registrations, list_announced_addresses
from runbook.services.registry.tables import REPOSITORIES, for_people
from runbook.site import Site
from runbook.views.tables import Table


def tabulate(site: Site, name: PanelName, data: Any) -> Table:
    return _TABLES[name](site, data)


def _tabulate_masters(site: Site, state: MastersState) -> Table:
    addresses = list_announced_addresses(site, "mesos_master", "mesos.master.port")
    table = MasterEnsemble(state.views, state.election or Election(), addresses, state.quorum).table()
    cells = table.cells.assign(role=list(map(master_state, state.views.values())))
    if state.election is None:
        cells["log replica"] = ""
    return replace(table, frame=cells)


def _tabulate_slaves(site: Site, state: MesosState) -> Table:
    return Registrations(list_announced_addresses(site, "mesos_slave", "mesos.slave.port"), state.cluster).table()


def _tabulate_marathons(site: Site, state: MarathonState) -> Table:
    table = Instances({view.name: view for view in state.instances}, ()).table()
    return replace(table, frame=table.cells.assign(role=list(map(instance_state, state.instances))))


def _tabulate_apps(site: Site, state: MarathonState) -> Table:
    return list_apps(state.apps, undeclared(site, (app["id"] for app in state.apps)))


def _tabulate_repositories(site: Site, state: RegistryState) -> Table:
    columns: dict[str, list[Any]] = {
        "repository": [item.name for item in state],
        "tags": [item.tags for item in state],
        "newest": [item.newest for item in state],
        "size": [item.size for item in state],
    }
    return Table(for_people(typed_table(REPOSITORIES, columns)), plural(len(state), "repository", "repositories"))


_TABLES: Mapping[PanelName, Callable[[Site, Any], Table]] = {
    "masters": _tabulate_masters,
    "slaves": _tabulate_slaves,
    "marathons": _tabulate_marathons,
    "apps": _tabulate_apps,
    "registry": _tabulate_repositories,
}
