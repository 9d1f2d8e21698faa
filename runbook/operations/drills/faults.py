"""The steps that begin and end a fault on a host.

Daemons are frozen (SIGSTOP), not stopped: like a host without power they then answer nothing and close no connection,
so the cluster must notice the fault by its time-outs. Nothing is written to disk, so a reboot ends the fault as well.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from runbook._util.shell_text import Sh, sh
from runbook.cluster.daemon import daemon_class
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Status
from runbook.engine.results import StepResult
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.daemons import own_processes
from runbook.secrets import mask
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.zookeeper.steps import service
from runbook.site import HostParameters, Role, Site
from runbook.site.roles import ROLES
from runbook.steps import Command


@dataclass(frozen=True)
class InjectedFault:
    """A fault as sh texts: `begin` causes it, `end` removes it, and each of `signs` succeeds while it lasts.

    `functions` defines the sh functions that they use.
    """

    name: str
    signs: Sequence[Sh]
    begin: Sh
    end: Sh
    functions: str = ""

    def begun(self, record: str, seconds: int) -> FactStep:
        """Return the step that causes the fault for at most `seconds`. `record` is the name of the record."""
        present = Sh(" && ").join(self.signs)
        script = _build_begin_script(self, _name_token(record), seconds)
        return Command(self.name, self.functions + present, self.functions + script)

    def ended(self, record: str) -> Command:
        token = _name_token(record)
        absent = Sh(" && ").join(sh(t"! {sign}") for sign in (sh(t"[ -e {token} ]"), *self.signs))
        script = sh(t"{MAIN}{self.end}\nrm -f {token}")
        return Command(f"undo: {self.name}", self.functions + absent, self.functions + script)

    def undo(self, hosts: Hosts, host: str, record: str) -> StepResult:
        """Remove the fault from one of `hosts`, and return the result without recording it.

        `Hosts.apply` would first check the lock and write to the journal. A fault can cost the lock, which is kept in
        ZooKeeper, and nothing must keep it in place.
        """
        step, began = self.ended(record), time.monotonic()
        output = hosts.only(host).run_recorded(step.label, _build_undo_script(step))[host]
        if output.ok:
            status, summary = (Status.CHANGED, "run") if output.stdout.strip() else (Status.OK, "")
        else:
            status, summary = Status.UNREACHABLE if output.error else Status.FAILED, mask(output.failure())
        return StepResult(host, step.label, status, summary, "", time.monotonic() - began)


def _build_begin_script(fault: InjectedFault, token: str, seconds: int) -> Sh:
    present = Sh(" && ").join(fault.signs)
    # A watchdog on the host ends the fault if this machine cannot. It starts first, and exits if its token is removed.
    # The last line waits for the fault: a busy process stops only when it is scheduled again.
    return sh(t"""\
: > {token} || exit 1
(
  trap '' HUP
  n=0
  while [ -e {token} ] && [ $n -lt {seconds} ]; do sleep 1; n=$((n+1)); done
  [ -e {token} ] || exit 0
  {fault.end}
  rm -f {token}
) >/dev/null 2>&1 </dev/null &
{MAIN}{fault.begin} || exit 1
for try in 1 2 3 4 5 6 7 8 9; do {present} && break; sleep 0.2; done
""")


def _build_undo_script(step: Command) -> Sh:
    return sh(t"""\
absent() {{ (
{Sh(step.probe_script)}
) >/dev/null 2>&1; }}
absent && exit 0
(
{Sh(step.command)}
) >/dev/null
absent || {{ echo "the fault is still there" >&2; exit 1; }}
echo removed
""")


def _name_token(record: str) -> str:
    return f"/run/runbook-drill-{record}"


def require_units(hosts: Hosts, roles: Sequence[Role]) -> None:
    """Raise StepFailed unless `frozen` finds the daemons of these roles: by their units, and ZooKeeper by its files."""
    hosts.require_managed("cause a fault on")
    hint = "cause the fault by hand, for instance with `docker pause` or `kill -STOP`, and watch `runbook status`"
    refuse_containers(hosts, *roles, action="freeze", hint=hint)

    def is_beyond_reach(host: HostFacts, role: Role) -> bool:
        is_running = bool(own_processes(host, role))  # if not, the check of the cluster's health reports that
        return is_running and not daemon_class(role).is_controlled(hosts.site, host)

    unfreezable = hosts.examine(lambda host: [ROLES[role].unit for role in roles if is_beyond_reach(host, role)])
    for name, programs in unfreezable.items():
        if isinstance(programs, Unknown):
            if not programs.unreachable:  # the drill's own steps report a host that does not answer
                raise StepFailed(
                    f"{name}: could not determine how its daemons run: {programs}",
                    "check that the SSH user can read /proc and run `systemctl show`, then repeat this command",
                )
        elif programs:
            raise StepFailed(f"{name}: {', '.join(programs)} runs outside its unit, so no drill can freeze it", hint)


def frozen(site: Site, roles: Sequence[Role]) -> InjectedFault:
    """Return the fault that freezes the daemons of these roles. The tasks of a slave keep running."""
    signs, commands = [], []
    for role in roles:
        pid, command = daemon_class(role).build_signal()
        commands.append(Sh(command))
        signs.append(sh(t"grep -qs '^State:.T' \"/proc/{Sh(pid)}/status\""))
    name = f"freeze {', '.join(ROLES[role].title for role in roles)}"
    functions = service(site).functions + sh(t"send() {{ {Sh('; ').join(commands)}; }}\n")
    return InjectedFault(name, signs, Sh("send STOP"), Sh("send CONT"), functions)


def cut_off(site: Site, host: HostParameters) -> InjectedFault:
    """Return the fault that drops all packets between a host and the others. This machine still reaches it."""
    others = Sh(",").join(ip_of(other) for other in site.hosts if other.name != host.name)
    check, insert, delete = (
        [sh(t"iptables {action} INPUT -s {others} -j DROP"), sh(t"iptables {action} OUTPUT -d {others} -j DROP")]
        for action in ("-C", "-I", "-D")
    )
    return InjectedFault("cut off from the other hosts", check, Sh(" && ").join(insert), Sh("; ").join(delete))
