"""Check before a drain that the host's daemons would restart with the settings that they have now."""

from collections.abc import Collection

from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.services.common.daemon.flag_source import FlagSource
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.restart import lost_settings
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER, SLAVE, flag_source
from runbook.site import HostParameters
from runbook.site.roles import ROLE_OF_UNIT


def survive_restart(hosts: Hosts, host: HostParameters, roles: Collection[str]) -> Precondition:
    """Return the claim that the master, slave and Marathon among `roles` lose no setting when they start again."""
    sources: list[FlagSource] = [
        flag_source(program, hosts.site) for program in (MASTER, SLAVE) if ROLE_OF_UNIT[program] in roles
    ]
    sources += [marathon.flag_source(hosts.site)] if "marathon" in roles else []

    def probe() -> CheckOutcome:
        """Read each daemon's flags. Fail at the first daemon that cannot be read or would lose a setting."""
        for source in sources:
            flags = Flags.ask(source, hosts)[host.name]
            try:
                if source.unit == SLAVE:  # its return starts that unit
                    flags.require_own_unit()
                lost = lost_settings(flags)
            except StepFailed as error:
                return CheckOutcome(False, error.message, hint=error.hint, final=True)
            if lost:
                hint = "add these settings to the daemon's start files, or first restart it with its chapter"
                return CheckOutcome(False, f"{source.unit} would lose {', '.join(lost)}", hint=hint, final=True)
        return CheckOutcome(True, "the next start has all settings that are in force")

    units = ", ".join(source.unit for source in sources)
    return Precondition(f"a restart of {units} on {host.name} loses no setting", probe)
