"""Tables about MySQL: its app, what clients see, and how to connect (2016 guide, 6.2 and 6.4)."""

from collections.abc import Sequence

import pandas as pd

from runbook.services.marathon.definitions import field_values
from runbook.services.marathon.normal_form import app_id
from runbook.services.mysql.checks import ClientAnswer, Placement
from runbook.services.mysql.client import MySqlCatalog
from runbook.services.mysql.steps import mysql_app
from runbook.site import Site
from runbook.site.apps import masked_app
from runbook.views.cells import flag_cell
from runbook.views.tables import Table


def app_table(site: Site, hostname: str = "") -> Table:
    """Show the definition of the app, one field per row. `hostname`: as for `mysql_app`."""
    app = mysql_app(site, hostname)
    rows = list(field_values(masked_app(app) if site.mysql.definition else app).items())
    return Table(pd.DataFrame(rows, columns=["field", "value"]), f"the app {app_id(app['id'])}")


def databases_table(clients: Sequence[ClientAnswer]) -> Table:
    """Show which client sees which database. Raises the first error that a client got."""
    databases = {}
    for client in clients:
        if not isinstance(client.answer, MySqlCatalog):
            raise client.answer
        databases[client.name] = client.answer.databases
    names = list(dict.fromkeys(name for seen in databases.values() for name in seen))
    columns = {client: [flag_cell(name in seen, "✓", "–") for name in names] for client, seen in databases.items()}
    return Table(pd.DataFrame({"Database": names, **columns}, dtype=object), "show databases", states=tuple(databases))


def tables_table(catalog: MySqlCatalog) -> Table:
    """Show the tables in each database of the catalog."""
    rows = [(database, table) for database, tables in catalog.tables.items() for table in tables or ("(none)",)]
    caption = f"show tables from {' and '.join(catalog.tables)}"
    return Table(pd.DataFrame(rows, columns=["database", "table"]), caption)


def connection_table(site: Site, place: Placement) -> Table:
    """Show the settings for an external client. The port changes when the task is restarted."""
    mysql, open_ports = site.mysql, site.open_ports
    if place.port in open_ports:
        port = f"✓ within the open ports {open_ports}; a restart of the task changes it"
    else:
        port = f"✗ outside the open ports {open_ports}: a firewall blocks clients"
    rows = [
        ("host", place.address, f"{place.host}; it changes only if the data is moved (mysql.host)"),
        ("port", str(place.port), port),
        ("database", mysql.database, ""),
        ("user", mysql.password and mysql.user, f"its password: {mysql.password}"),
        ("administrator", "root", f"its password: {mysql.root_password or 'none'}"),
        (
            "command",
            f"mysql -h {place.address} -P {place.port} -u {mysql.user or 'root'} -p {mysql.database or ''}".rstrip(),
            "it prompts for the password; as an argument the password would appear in the process list",
        ),
    ]
    frame = pd.DataFrame([row for row in rows if row[1]], columns=["for", "value", "note"])
    return Table(frame, "settings for external clients, until the task is restarted", states=("note",))
