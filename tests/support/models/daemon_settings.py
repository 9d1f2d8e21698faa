"""What the chapters write for a master, a slave or Marathon, without the steps that report drift or start it."""

from runbook.engine.step import FactStep
from runbook.services.common.daemon.desired import seen_from
from runbook.services.common.daemon.flag_source import Edit, FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.refusals import unless_refused
from runbook.services.common.daemon.writing import edits_for
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos import configuration
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.services.mesos.master import steps as master_steps
from runbook.site import HostParameters, Site


def source_of(site: Site, unit: str) -> FlagSource:
    return marathon.flag_source(site) if unit == "marathon" else flag_source(unit, site)


def new(site: Site, unit: str, host: HostParameters | None = None) -> Flags:
    """A daemon that is not installed yet."""
    return seen_from(site, host or site.hosts[0], Flags.unread(source_of(site, unit)))


def edits(site: Site, flags: Flags) -> tuple[Edit, ...]:
    host, unit = flags.host or site.hosts[0], flags.source.unit
    if unit == "marathon":
        own = marathon.desired(site, host)
    elif unit == SLAVE:
        own = configuration.desired_slave(site, host, docker=True)
    else:
        own = configuration.desired_master(site, host)
    return edits_for({**own, **flags.declared}, flags)


def written(site: Site, flags: Flags) -> dict[str, str | None]:
    """The values that are written, by name; None for one that is removed."""
    return {edit.name: edit.value for edit in edits(site, flags)}


def settings(site: Site, flags: Flags) -> tuple[FactStep, ...]:
    """The steps that write them, or the refusal. For a master, only flags with parameters of their own."""

    def steps() -> tuple[FactStep, ...]:
        if flags.source.unit == MASTER:
            return master_steps.master_settings(site, flags.host or site.hosts[0], flags)
        write = configuration.written if flags.source.unit == SLAVE else marathon.written
        return write(site, edits(site, flags), flags)

    return unless_refused(flags, steps)


def first_settings(site: Site, unit: str, host: HostParameters | None = None) -> tuple[FactStep, ...]:
    return settings(site, new(site, unit, host))
