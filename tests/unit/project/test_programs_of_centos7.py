"""Facts with doubles of programs that behave like those of CentOS 7."""

from pathlib import Path

import pytest

from runbook.hosts.facts.containers import running_containers
from runbook.hosts.facts.logs import JournalLines
from tests.support.hosts.local import PRESENT, LocalHost

# Docker 1.11.1, api/client/inspect.go, inspectElements: `break` at the first that is not there.
DOCKER_1_11 = """\
#!/bin/sh
case $1 in
  (ps) printf '%s||||||\\n' 'CONTAINER ID' one gone two;;
  (inspect)
    found= status=0
    while [ $# -gt 0 ]; do
      case $1 in
        (-f) shift;;
        (--type) [ "$2" = container ] || exit 1; shift;;
        (inspect) ;;
        (gone) echo "Error: No such container: gone" >&2; status=1; break;;
        (*) found=${found:+$found,}'{"Id": "'$1'"}';;
      esac
      shift
    done
    echo "[$found]"; exit $status;;
esac
"""
SYSTEMCTL = """\
#!/bin/sh
case $1 in (show) echo LoadState=loaded; echo ActiveState=active; echo MainPID=0;; (*) echo active;; esac
"""
# systemd 219, src/journal/journalctl.c: with --since and -n it shows the first lines since then.
JOURNALCTL_219 = """\
#!/bin/sh
first=cat; since=
while [ $# -gt 0 ]; do
  case $1 in (-n) [ -z "$2" ] || first="head -n $2"; shift;; (--since) since=yes; shift;; esac
  shift
done
[ -n "$since" ] || first=cat
awk 'BEGIN { for (n = 1; n <= 5000; n++) print n == 5000 ? "port is already allocated" : "line " n }' | $first
"""


@pytest.fixture(params=PRESENT)
def host(request: pytest.FixtureRequest, tmp_path: Path) -> LocalHost:
    programs = tmp_path / "bin"
    programs.mkdir()
    for name, text in {"docker": DOCKER_1_11, "systemctl": SYSTEMCTL, "journalctl": JOURNALCTL_219}.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    return LocalHost(request.param, tmp_path / "state", environment={"PATH": f"{programs}:/usr/bin:/bin"})


def test_a_container_that_ended_meanwhile_hides_no_other(host: LocalHost) -> None:
    facts = host.facts()
    assert [container.id for container in facts.existing(running_containers(facts).values())] == ["one", "two"]


def test_the_last_lines_of_a_journal_are_shown(host: LocalHost) -> None:
    lines = host.facts().need(JournalLines(("--since", "3 min ago"))).lines
    assert (len(lines), lines[-1]) == (300, "port is already allocated")
