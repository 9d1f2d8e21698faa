"""Roll back the replacement of a container. The former one stays, stopped, until the new one is healthy."""

from runbook._util.shell_text import sh
from runbook.engine.change import Change, ChangePayload
from runbook.engine.restartable import DaemonReading
from runbook.hosts.executions.execution import MAIN


def return_of(former: DaemonReading, name: str) -> Change:
    """Return the change that removes the container `name`, and starts the former one with its name and its policy."""
    former_name, policy = former.details["name"], former.details["restart"]
    # The new container is removed only if the former one still exists. An interrupted run of this can be repeated.
    # `rm -f` of Docker 1.11 reports a busy device although it has removed the container (daemon/delete.go).
    script = sh(t"""\
set -e
id={former.instance}
called=$(docker inspect --type container -f '{{{{.Name}}}}' "$id")
made=$(docker inspect --type container -f '{{{{.Id}}}}' {name} 2>/dev/null) || made=$id
if [ "$made" != "$id" ]; then
  docker stop "$made" >/dev/null || :
  docker rm -f "$made" >/dev/null || if docker inspect --type container "$made" >/dev/null 2>&1; then exit 1; fi
fi
[ "$called" = /{former_name} ] || docker rename "$id" {former_name}
docker update --restart {policy} "$id" >/dev/null
{MAIN}docker start "$id" >/dev/null
""")
    return Change("start the former container", payload=ChangePayload(observed=former.instance, shell=script))
