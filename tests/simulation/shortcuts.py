"""Make the product cheaper to run, without touching a decision: remember the results of pure functions."""

import functools
import sys
from collections.abc import Callable
from typing import Any

import pytest

from runbook import events
from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.engine.step import check_name, check_path
from runbook.hosts.facts import HostFacts
from runbook.operations.backup import configuration
from runbook.records.process import ProcessIdentity
from runbook.run import shared_facts
from runbook.run.cells import outline
from runbook.services.common import typed_table
from runbook.services.common.daemon import addresses, hiding
from runbook.services.common.daemon.flags import Flags
from runbook.services.mesos import flags as mesos_flags
from runbook.services.mesos.configuration import desired_master
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.services.mesos.registrations import Registrations
from runbook.services.zookeeper import config, running
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site
from runbook.store import store
from runbook.views import tables

from .seams import World


def _remembered(function: Callable[..., Any], key: Callable[..., object], size: int = 5000) -> Callable[..., Any]:
    """Return `function`, called once for each `key` of its arguments. These are kept, so that no `id` is reused."""
    results: dict[object, tuple[Any, object]] = {}

    @functools.wraps(function)
    def remembering(*arguments: Any, **options: Any) -> Any:
        name = key(*arguments, **options)
        if name not in results:
            if len(results) == size:
                results.clear()
            results[name] = function(*arguments, **options), (arguments, options)
        return results[name][0]

    return remembering


def _identities(*arguments: object, **options: object) -> object:
    values = (*arguments, *options, *options.values())
    return tuple(value if isinstance(value, str | int | frozenset) else id(value) for value in values)


def _observation(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return `function`, which asks the cluster, called once while the model stays as it is."""

    def key(*arguments: object, **options: object) -> object:
        values = (*arguments, *options.values())
        names = (
            tuple(host.name for host in value) if isinstance(value, Hosts | list) else id(value) for value in values
        )
        return World.process.cluster.moment, *options, *names

    return _remembered(function, key, size=50)


def _observed_answer(ask: Callable[..., Any]) -> Callable[..., Any]:
    """Return the function of a question as an `_observation`. A diagnosis always asks: it notes who has answered."""
    observe = _observation(lambda site, hosts, **options: ask(Cluster(site, hosts), **options))

    def answer(cluster: Cluster, **options: Any) -> Any:
        if type(cluster) is not Cluster or options.get("also"):
            return ask(cluster, **options)
        return observe(cluster.site, cluster.hosts if options.get("probes") else None, **options)

    return answer


def _copied(function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *arguments: function(*arguments).copy()


def _of_bytes(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return `function`, which parses chunks, called once for each content."""
    parse = functools.lru_cache(200)(function)
    return lambda chunks, name: parse((b"".join(chunks),), name)


def _of_reading(source: object, host: HostFacts, pending: frozenset[str] = frozenset()) -> object:
    """A reading fetches no fact twice, so what follows from it does not change."""
    return id(source), id(host), pending


def _content(frame: Any) -> object:
    return repr(list(frame.columns)), repr(frame.to_numpy().tolist())


_FUNCTIONS = {
    **{function: functools.cache(function) for function in (check_name, check_path, hiding.hidden)},
    **{
        function: _remembered(function, _identities)
        for function in (
            *(mesos_flags.flag_source, desired_master),
            *(zookeeper.identity, zookeeper.settings, config.server_lines),
            *(addresses.connection_file, addresses.ip_of),
        )
    },
    typed_table.typed_table: _copied(_remembered(typed_table.typed_table, lambda *arguments: repr(arguments))),
    running.running_members: _observation(running.running_members),
    outline.sections_of: functools.cache(outline.sections_of),
    tables.text_rows: _remembered(tables.text_rows, _content),
}
_METHODS = [
    (Site, "check_secrets", _remembered(Site.check_secrets, lambda site, chapters: (id(site), *chapters))),
    (config.ZooCfg, "parse", _remembered(config.ZooCfg.parse, lambda *arguments: repr(arguments))),
    (config.ServerLine, "parse", functools.cache(config.ServerLine.parse)),
    *(
        (asked, "ask", _observed_answer(asked.ask))
        for asked in (zookeeper_ensemble, master_ensemble, slave_registrations)
    ),
    (Flags, "read", _remembered(Flags.read, _of_reading, size=50)),
    (Registrations, "table", _remembered(Registrations.table, lambda *arguments: repr(arguments))),
    (shared_facts, "astuple", functools.cache(shared_facts.astuple)),
    (store, "version", functools.cache(store.version)),
    (configuration, "_parse_archive", _of_bytes(configuration._parse_archive)),
    (ProcessIdentity, "here", functools.cache(ProcessIdentity.here)),
]


@functools.cache
def _references() -> list[tuple[object, str, Callable[..., Any]]]:
    """Return each place at which a module of the product has imported one of the functions."""
    modules = [module for name, module in sys.modules.items() if name.startswith("runbook.")]
    return [
        (module, function.__name__, faster)
        for module in modules
        for function, faster in _FUNCTIONS.items()
        if vars(module).get(function.__name__) is function
    ]


def install(patch: pytest.MonkeyPatch) -> None:
    for owner, name, faster in (*_references(), *_METHODS):
        patch.setattr(owner, name, faster)
    patch.setattr(events, "redact_data", lambda event: event)  # the model has no secrets
