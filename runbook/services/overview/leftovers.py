"""Leftovers from following the document by hand, on hosts that the chapters now manage.

They come from sections of the document that are wrong or that the chapters implement differently, and the runbook does
not use them. Each is listed with its section, its current use, and how to remove it. Nothing is removed.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import PurePosixPath

import pandas as pd

from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import values
from runbook.remote.ssh.shell import Facts, facts, quote
from runbook.services.mesos.flags import DEFAULT_WORK_DIR, SLAVE
from runbook.site import ROLES, HostParameters, Site
from runbook.steps.containers import TASK_PREFIX
from runbook.steps.images import familiar, repository
from runbook.views.tables import Table
from runbook.wording import plural, size

ARCHIVES = ("centos", "mysql", "registry", "hyper_registry_web")
"""The archives that the document uploads to /tmp (5.3, 6.1, 7.1, 8.1)."""
IMAGES = frozenset({"registry", "hyper/docker-registry-web", "atcol/docker-registry-ui"})
"""The images that the document starts manually (7.3, 8.2, 8.3.1)."""


@dataclass(frozen=True)
class ManualLeftover:
    """Something that a manual installation left on a host.

    `section`: the section of the document that created it. `item`: what it is. `use`: its current use; empty if it may
    be removed. `removal`: how to remove it.
    """

    section: str
    item: str
    use: str
    removal: str

    @property
    def state(self) -> str:
        return f"○ in use: {self.use}" if self.use else "⚠ may be removed"


def table(site: Site, hosts: Hosts) -> Table:
    """Return the leftovers of each host."""
    rows = []
    outputs = hosts.run(question(site))
    for host in hosts:
        output = outputs[host.name]
        if output.ok:
            remains = leftovers(site, host, output)
            rows += [(host.name, item.section, item.item, item.state, item.removal) for item in remains]
        else:
            rows.append((host.name, "", "", f"unreachable: {output.failure()}", ""))
    frame = pd.DataFrame(rows, columns=["host", "section", "what is left", "state", "how to remove it"])
    heading = "leftovers of a manual installation" if rows else "no leftovers of a manual installation"
    return Table(frame, heading, states=("state",))


# the question

_FILES = r"""
for f in {archives}; do [ -f "$f" ] && echo "archive=$(stat -c %s "$f") $f"; done
for f in "$HOME/mysql.json" /root/mysql.json /tmp/mysql.json; do
  grep -q PASSWORD "$f" 2>/dev/null && echo "secret=$f"
done
for p in {packages}; do
  rpm -q "$p" >/dev/null 2>&1 || continue
  rpm -V --nodeps "$p" 2>/dev/null | sed -n "s|^..5[^ ]* .* \(/[^ ]*/systemd/system/[^ ]*\)\$|unit=$p \1|p"
done
"""
_ZOOKEEPER = r"""
d=$(sed -n 's/^ *dataDir *= *//p' {conf}/zoo.cfg 2>/dev/null | tail -n 1 | tr -d '\r' | sed 's|/* *$||')
if [ -n "$d" ] && [ -f {conf}/myid ] && [ "$(readlink -f "$d/myid")" != "$(readlink -f {conf}/myid)" ]; then
  echo "myid=$(head -n 1 {conf}/myid)"
fi
"""
_SLAVE = r"""
if [ -d {work_dir} ]; then
  pid=$(systemctl show -p MainPID {unit} 2>/dev/null | sed 's/.*=//')
  w=$(tr '\0' '\n' 2>/dev/null < "/proc/$pid/cmdline" | sed -n 's/^--work_dir=//p')
  [ -n "$w" ] || w=$(tr '\0' '\n' 2>/dev/null < "/proc/$pid/environ" | sed -n 's/^MESOS_WORK_DIR=//p')
  case ${{pid:-0}} in (0) w=none;; esac
  n=$(ls -l /proc/[0-9]*/cwd 2>/dev/null | grep -c ' -> {work_dir}\(/\|$\)')
  echo "work_dir=$(du -sk {work_dir} 2>/dev/null | cut -f 1) $n ${{w:-{work_dir}}}"
fi
"""
# `stop`, or `~` as older versions write it
_RULES = r"""
for f in /etc/rsyslog.conf /etc/rsyslog.d/*.conf; do
  grep -Eq {rule} "$f" 2>/dev/null || continue
  if grep -Eq '^[^#]*([[:space:]]|^)(stop|~)[[:space:]]*$' "$f"; then echo "rules=stop $f"; else echo "rules=on $f"; fi
done
"""
_CONTAINERS = r"""
if command -v docker >/dev/null 2>&1; then
  timeout 30 docker ps -a --format 'container={{.Names}}\t{{.Image}}\t{{.Ports}}\t{{.Status}}' 2>/dev/null
fi
"""


def question(site: Site) -> str:
    """Return the sh text that prints what `leftovers` evaluates. It changes nothing."""
    packages = dict.fromkeys(site.value(facts.package) for facts in ROLES.values() if facts.package)
    text = _FILES.format(
        archives=" ".join(quote(f"/tmp/{name}.tar") for name in ARCHIVES), packages=" ".join(map(quote, packages))
    )
    text += _ZOOKEEPER.format(conf=quote(site.zookeeper.conf_dir))
    if not (_in_default(site.mesos.slave.work_dir) or _in_default(site.mesos.master.work_dir)):
        text += _SLAVE.format(work_dir=DEFAULT_WORK_DIR, unit=SLAVE)
    programs = "|".join(map(re.escape, site.syslog.programs))
    return text + _RULES.format(rule=quote(f"^[^#]*programname.*({programs})")) + _CONTAINERS + ":\n"


# the answer


def leftovers(site: Site, host: HostParameters, output: Output) -> Iterator[ManualLeftover]:
    """Yield the leftovers in a host's answer to `question`."""
    reported = facts(output.stdout)
    if "myid" in reported:
        path = f"{site.zookeeper.conf_dir}/myid"
        item = f"{path} ({reported['myid']}): ZooKeeper reads the one in {site.zookeeper.data_dir}"
        yield ManualLeftover("2.2.1", item, "", f"rm {shlex.quote(path)}")
    if "work_dir" in reported:
        yield _work_dir(reported)
    yield from _syslog_rules(site, output.stdout)
    for line in values(output.stdout, "unit"):
        package, path = line.split(" ", 1)
        yield _unit(site, package, path)
    yield from _containers(site, host, output.stdout)
    for line in values(output.stdout, "archive"):
        count, path = line.split(" ", 1)
        yield ManualLeftover("5.3", f"{path}, {size(int(count))}, an imported archive", "", f"rm {shlex.quote(path)}")
    for path in dict.fromkeys(values(output.stdout, "secret")):
        removal = f"rm {shlex.quote(path)}, and change the passwords: they have been readable"
        yield ManualLeftover("6.2", f"{path}, with MySQL's passwords in clear text", "", removal)


def _in_default(work_dir: str) -> bool:
    return PurePosixPath(work_dir).is_relative_to(DEFAULT_WORK_DIR)


def _work_dir(reported: Facts) -> ManualLeftover:
    kilobytes, processes, current = reported["work_dir"].split(" ", 2)
    use = "work_dir of the slave until chapter 3 changes it" if _in_default(current) else ""
    if not use and int(processes):
        use = f"{plural(int(processes), 'process', 'processes')} of earlier tasks"
    item = f"{DEFAULT_WORK_DIR}, {size(int(kilobytes or 0) * 1024)}, the slave's default work_dir"
    removal = f"rm -rf {DEFAULT_WORK_DIR}, once nothing uses it, and no sandbox or persistent volume in it is needed"
    return ManualLeftover("3", item, use, removal)


def _syslog_rules(site: Site, text: str) -> Iterator[ManualLeftover]:
    for line in values(text, "rules"):
        stops, path = line.split(" ", 1)
        if path != site.syslog.config:
            item = f"{path} has rules for the same programs: their lines are written twice, or not at all"
            removal = f"remove them from {path}, then `systemctl restart rsyslog`; {site.syslog.config} has the rules"
            yield ManualLeftover("2.2.7", item, "", removal)
        elif stops != "stop":
            item = f"{path} has rules without `stop`: every line is also written to the system log"
            yield ManualLeftover(
                "2.2.7", item, "until chapter 2 runs", "chapter 2 replaces the file and keeps a backup"
            )


def _unit(site: Site, package: str, path: str) -> ManualLeftover:
    item = f"{path} was edited: the next update of {package} reverts that"
    if package != site.docker.package:
        removal = (
            f"move the change to a drop-in (systemctl edit), then `yum reinstall {package}` on one host at a time: "
            "the scripts of a package may restart its daemons"
        )
        return ManualLeftover("2.1", item, f"{package} depends on it", removal)
    removal = (
        f"drain the host, then `yum reinstall {package}`, which restarts Docker and ends its containers; chapter 7 "
        "then configures the registry in /etc/docker/daemon.json (Docker does not start if both files name it)"
    )
    return ManualLeftover("7.2", item, "Docker and its trust in the registry depend on it", removal)


def _containers(site: Site, host: HostParameters, text: str) -> Iterator[ManualLeftover]:
    managed = {getattr(site, role).container: getattr(site, role).port for role in host.roles if ROLES[role].created_in}
    keys = {site.registry.image, site.registry_web.image}
    repositories = IMAGES | {repository(image.tag) for key, image in site.images.items() if key in keys}
    for line in values(text, "container"):
        name, image, ports, status = line.split("\t")
        replaced = name.removesuffix(".replaced") in managed and name not in managed
        known = repository(familiar(image)) in repositories or repository(image).rpartition("/")[2] == "registry"
        if name in managed or name.startswith(TASK_PREFIX) or not (known or replaced):
            continue
        section = "7.3" if repository(image).endswith("registry") else "8.2"
        running = status.startswith(("Up", "Restarting"))
        port = next((port for port in managed.values() if f":{port}->" in ports), None)
        use = f"at port {port}, until section {section} takes it over" if port else "it is running" if running else ""
        stop = f"docker stop {name}; " if running else ""
        removal = f"check that it has no data of its own (docker inspect {name}), then: {stop}docker rm {name}"
        yield ManualLeftover(section, f"the container {name} ({image}; {status})", use, removal)
