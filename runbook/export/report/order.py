"""The order in which apps can move one at a time: each before the apps that it needs.

An app that has moved reaches those on Marathon through the export. The other direction is work by hand, and this
order avoids it.
"""

import msgspec

from runbook.export.addresses import AddressBook
from runbook.export.plan import ExportPlan, PlannedApp
from runbook.export.reach import Audience, Via


class MoveStep(msgspec.Struct, frozen=True):
    """One app of the order. `needs` and `clients`: ids of apps, by dependencies and by the addresses in their texts.

    `meanwhile`: where the new side reaches it while it stays. `old_clients`: how to lead them to it once it has moved.
    """

    id: str
    stays: bool
    needs: list[str]
    clients: list[str]
    meanwhile: list[str]
    old_clients: list[str]

    @property
    def text(self) -> str:
        parts = [self.id]
        if self.needs:
            parts.append(f"needs {', '.join(self.needs)}")
        if self.stays:
            parts.append(f"stays at {', '.join(self.meanwhile) or 'no stable address'}")
        return "; ".join([*parts, *self.old_clients])


def of(plan: ExportPlan) -> list[MoveStep]:
    """Return a step for each app, in the order of the move: clients before the apps that they need, cycles aside."""
    book = AddressBook(plan)
    apps = sorted(plan.apps, key=lambda app: app.item.id)
    needs: dict[PlannedApp, list[PlannedApp]] = {}
    clients: dict[PlannedApp, list[PlannedApp]] = {app: [] for app in apps}
    for app in apps:
        mentioned_servers = [
            server for mention in book.mentions_of(app, before_replacing=True) for server in mention.ways
        ]
        needs[app] = sorted({*app.dependencies, *mentioned_servers} - {app}, key=lambda server: server.item.id)
        for server in needs[app]:
            clients[server].append(app)
    return [
        MoveStep(
            app.item.id,
            app.stays,
            [server.item.id for server in needs[app]],
            [client.item.id for client in clients[app]],
            _list_stable_addresses(app),
            _list_redirect_instructions(app, clients[app]),
        )
        for app in _sort_clients_first(clients)
    ]


def _sort_clients_first(clients: dict[PlannedApp, list[PlannedApp]]) -> list[PlannedApp]:
    """Return the apps, each after its clients, by a depth-first search. graphlib would start again for each cycle."""
    result, entered = [], set()
    stack = [(app, False) for app in reversed(clients)]
    while stack:
        app, follows_its_clients = stack.pop()
        if follows_its_clients:
            result.append(app)
        elif app not in entered:
            entered.add(app)
            stack += [(app, True), *((client, False) for client in reversed(clients[app]))]
    return result


def _list_stable_addresses(app: PlannedApp) -> list[str]:
    """Return each HOST:PORT at which an app that stays on Marathon is always found; [] for any other app."""
    stable = app.reach.stable
    if stable is None:
        return []
    return [f"{host}:{number}" for host in stable.hosts for number in stable.numbers.values()]


def _list_redirect_instructions(app: PlannedApp, clients: list[PlannedApp]) -> list[str]:
    """Return the instructions for pointing an app's remaining clients to it after it has moved."""
    steps = []
    hosts = sorted({site.host for site in app.reach.virtual_hosts})
    if hosts:
        steps.append(f"point {', '.join(hosts)} to the new entrance")
    outside = [
        f"{way.host}:{way.number}"
        for way in app.reach.by(Via.SERVICE_PORT, Via.HOST_PORT)
        if way.number and way.clients is not Audience.CLUSTER
    ]
    users = [client.item.id for client in clients if client.stays and not app.stays]
    if outside:
        users.append(f"the clients of {', '.join(dict.fromkeys(outside))}")
    if users:
        forwarder = "run a TCP forwarder to its new address under its id on Marathon, with the same ports and labels"
        steps.append(f"for {' and '.join(users)}: {forwarder}")
    return steps
