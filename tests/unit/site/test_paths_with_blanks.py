"""A path on a host may contain blanks: every script, file and reader keeps it whole."""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook._util.shell_text import quote
from runbook.engine.hosts import Output
from runbook.errors import ParameterError
from runbook.hosts.facts.disks import Disk
from runbook.overview import checks
from runbook.overview.host_report import HostReport
from runbook.places.volumes import host_data
from runbook.services.common.daemon.start_script import Shell
from runbook.services.mesos.workload import MesosWorkload
from runbook.services.mysql.host import shares
from runbook.services.mysql.steps import mysql_app
from runbook.services.syslog import order
from runbook.services.syslog import steps as syslog
from runbook.services.zookeeper import report
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.member import HostMember
from runbook.site import Site
from runbook.steps import Lines
from tests.support.hosts.local import LocalHost, write_program
from tests.support.lint import scripts_sent
from tests.support.lint.centos7 import commands
from tests.support.models.daemon_settings import first_settings
from tests.support.models.host import ModelHost
from tests.support.models.system import GB, disk

_PATH = re.compile(r"(?m)^( +(?:home|\w+_dir|volume|config): )/")


def site_with(zookeeper: dict[str, Any]) -> Site:
    host = {"name": "a", "address": "127.0.0.1", "roles": ["zookeeper"]}
    data = {"name": "demo", "hosts": [host], "zookeeper": {"allow_even": True, **zookeeper}}
    return Site.parse(json.dumps(data), Path("demo.yml"))


def sh(script: str) -> str:
    return subprocess.run(["sh", "-s"], input=script, capture_output=True, text=True, check=True).stdout


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    """production.yml, with each path on a host below `/LEFT RIGHT`."""
    text, count = _PATH.subn(r"\1/LEFT RIGHT/", scripts_sent.PRODUCTION.read_text())
    assert count == 12
    (tmp_path / "site.yml").write_text(text)
    monkeypatch.setattr(scripts_sent, "PRODUCTION", tmp_path / "site.yml")
    for name in scripts_sent.SECRETS:
        monkeypatch.setenv(name, f"the:secret-of-{name}")
    return scripts_sent.site()


@pytest.mark.usefixtures("site")
def test_no_script_splits_a_path(monkeypatch: pytest.MonkeyPatch) -> None:
    variants = {
        name: tuple(change for change in changes if "start_at_boot" not in change[0])
        for name, changes in scripts_sent.VARIANTS.items()
    }
    monkeypatch.setattr(scripts_sent, "VARIANTS", variants)
    scripts = {name: text for name, text in scripts_sent.collected().items() if "LEFT" in text}
    assert len(scripts) > 50
    assert list(split_words("d=/LEFT RIGHT/a; ls /LEFT RIGHT/b '/LEFT RIGHT/c'")) == ["RIGHT/a", "RIGHT/b"]
    assert {name: words for name, text in scripts.items() if (words := list(split_words(text)))} == {}


def split_words(script: str) -> Iterator[str]:
    """Yield the second half of each path whose blank is not quoted: a semicolon in its place begins a command."""
    for command in commands(script.replace("LEFT RIGHT", "LEFT;RIGHT"))[0]:
        if command.words[0].startswith("RIGHT"):
            yield command.words[0]


@pytest.mark.parametrize("path", ["/srv/a ", "/srv/a /srv/b", "/srv/ a", "/srv/a  b"])
def test_a_stray_blank_is_refused(path: str) -> None:
    with pytest.raises(ParameterError, match="has a stray blank"):
        site_with(zookeeper={"data_dir": path})


@pytest.mark.parametrize("name", ["home", "data_dir", "log_dir", "pid_dir"])
def test_no_blank_reaches_the_unit_of_zookeeper(name: str) -> None:
    assert site_with(zookeeper={name: "/srv/a b"}).value(f"zookeeper.{name}") == "/srv/a b"
    with pytest.raises(ParameterError, match=rf"zookeeper\.{name}: the unit of"):
        site_with(zookeeper={name: "/srv/a b", "start_at_boot": True})


def test_zookeeper_is_configured_and_its_data_is_found(host: LocalHost, tmp_path: Path) -> None:
    conf, data = tmp_path / "zoo conf", tmp_path / "zoo conf 2"
    conf.mkdir()
    data.mkdir()
    (conf / "zoo.cfg").write_text(f"dataDir={data}\n")
    (conf / "myid").write_text("7\n")
    (data / "myid").write_text("1\n")
    site = site_with({})  # the loader refuses data below /tmp
    paths = {"conf_dir": str(conf), "data_dir": str(data), "pid_dir": str(data)}
    site = site.model_copy(update={"zookeeper": site.zookeeper.model_copy(update=paths)})
    assert host.apply(zookeeper.settings(site)[0])
    assert f"dataDir={data}" in (conf / "zoo.cfg").read_text().splitlines()
    member = report.MemberReport(site.hosts[0], HostMember(site, host.facts()))
    assert (member.data, member.myids) == (str(data), {str(data): "1", str(conf): "7"})


def output_of(text: str) -> Output:
    return Output(status=0, stdout=text, stderr="")


def test_the_wrapper_of_mesos_and_its_reader_get_the_log_directory(site: Site, host: LocalHost, tmp_path: Path) -> None:
    steps = first_settings(site, "mesos-slave")
    [step] = [step for step in steps if isinstance(step, Lines) and step.path == "/etc/default/mesos"]
    file = tmp_path / "mesos"
    file.write_text("LOGS=/var/log/mesos\n")
    host.apply(replace(step, path=str(file)))
    reader = Shell({"/mesos": file.read_text()}, frozenset())
    reader.source("/mesos")
    assert sh(f'. {quote(str(file))}; printf %s "$LOGS"') == reader.variables["LOGS"] == site.mesos.master.log_dir


def test_an_executor_is_found_below_its_work_dir(
    host: LocalHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_program(tmp_path, "docker", "echo CONTAINER ID")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    work_dir = f"{tmp_path}/mesos work"
    variables = {"MESOS_SLAVE_ID": "blank-S0", "MESOS_EXECUTOR_ID": "web.1"}
    variables["MESOS_DIRECTORY"] = f"{work_dir}/slaves/blank-S0/runs/c"
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, env=variables):
        workload = MesosWorkload.read(host.facts())
    assert [found.executor for found in workload.executors([work_dir])] == ["web.1"]
    assert list(workload.executors([f"{tmp_path}/mesos"])) == []


def test_the_guards_of_data_compare_whole_paths(site: Site) -> None:
    volume = site.mysql.volume
    assert any(volume in text for text in host_data(mysql_app(site, "a")))
    assert shares("/LEFT RIGHT", volume)
    assert not shares("/LEFT", volume)


def test_rsyslog_and_logrotate_get_whole_paths(site: Site) -> None:
    file = f"{site.syslog.log_dir}/mesos-master.log"
    assert f'file="{file}"' in syslog.rules(site)
    assert file in shlex.split(syslog.rotation(site).partition("{")[0], comments=True)


def test_the_order_of_rules_is_read(host: LocalHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "main").write_text(f"$IncludeConfig {tmp_path}/*.conf\n")
    (tmp_path / "mesos rules.conf").write_text("# rules\n")
    monkeypatch.setattr(order, "MAIN", str(tmp_path / "main"))
    step = order.RuleOrder(str(tmp_path / "mesos rules.conf"), ("marathon",))
    assert host.plan(step) is None
    (tmp_path / "earlier rules.conf").write_text("*.* stop\n")
    assert "earlier rules.conf" in str(host.plan(step))


def test_two_mount_points_that_begin_alike_are_two_disks() -> None:
    site = site_with(zookeeper={"data_dir": "/disk 1/data", "log_dir": "/disk 2/logs"})
    host = ModelHost(given={Disk: disk(99 * GB, "/disk 2"), Disk("/disk 1/data"): disk(0, "/disk 1")})
    finding = checks._check_disk(site, HostReport(site.hosts[0], Output(status=0), host.facts(), {}))
    assert finding.evidence == "0.0 GB free at /disk 1, 1 GB required"
