"""Faults that Mesos 1.11.0 and Marathon 1.8.222 revealed, tested on their answers."""

import json
from pathlib import Path

import pytest

from runbook.engine.change import Change
from runbook.engine.hosts import Hosts
from runbook.operations.adopt.apps import omitted_pods
from runbook.operations.backup.znodes.summary import StoredTasks
from runbook.operations.backup.znodes.tree import parsed
from runbook.services.common.daemon.drift import ForeignFlags
from runbook.services.common.daemon.flags import Flags
from runbook.services.marathon.client import AppChange, Marathon
from runbook.services.marathon.definitions import differences, dropped_fields, without_fields
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER
from runbook.services.mesos.master.daemon import MasterDaemon
from runbook.services.zookeeper.marathon import CANARY, MarathonProbe
from runbook.views.findings import Severity
from tests.support.hosts.local import PRESENT
from tests.support.models.daemons import install_mesos, start
from tests.support.models.host import ModelHost
from tests.support.recorded.docker import answer
from tests.support.samples.mesos_site import site

PAYLOADS = Path(__file__).parents[2] / "payloads" / "later-stack"


def recorded(name: str) -> str:
    return (PAYLOADS / name).read_text(encoding="utf-8")


def test_the_limit_of_open_files_in_apaches_package_is_no_drift(monkeypatch: pytest.MonkeyPatch) -> None:
    shipped = {"LOGS": "/var/log/mesos", "ULIMIT": "-n 16384"}  # /etc/default/mesos of the package of 1.11.0
    host = install_mesos(ModelHost(), MASTER, {"quorum": "2"}, {"ZK": site().mesos_zk}, common=shipped)
    state = start(host, MASTER).facts()
    monkeypatch.setattr(Flags, "ask", lambda source, hosts: {"node1": Flags.read(source, host.facts())})
    later = site(more="mesos: {version: 1.11.0-1.el7}")
    (step,) = MasterDaemon(Hosts(later, ()))._bind_host_flags(lambda _, flags: [ForeignFlags(flags.source)])(
        later.hosts[0]
    )
    assert step.plan_on(state, frozenset()) is None


@pytest.mark.parametrize(
    ("case", "dropped"),
    [("role", ("role",)), ("residency alone", ("residency",)), ("persistent volume with residency", ())],
)
def test_a_field_that_marathon_drops_is_no_difference(case: str, dropped: tuple[str, ...]) -> None:
    exchange = json.loads(recorded("dropped-fields.json"))[case]
    assert dropped_fields(exchange["app"], "1.8.222") == dropped
    assert differences(without_fields(exchange["app"], dropped), exchange["stored"]) == []


def test_a_field_is_compared_from_the_version_that_added_it() -> None:
    assert dropped_fields({"id": "a", "role": "*", "resourceLimits": {}}, "1.9.109") == ("resourceLimits",)


@pytest.mark.parametrize(("version", "is_skipped"), [("1.1.7-1", False), ("1.8.222-1.el7", True)])
def test_an_upgrade_skips_the_script_that_disables_marathon(tmp_path: Path, version: str, is_skipped: bool) -> None:
    artifacts = f"artifacts: {{marathon: {{file: m.rpm, sha256: '{'0' * 64}'}}}}"
    step = marathon.install(site(more=f"marathon: {{version: {version}}}\n{artifacts}"))
    rpm = f'case $1 in (-qp) echo {version};; (*) echo "$@";; esac'
    output = answer(tmp_path, PRESENT[0], step.script(Change("", actions=("replace",))), rpm=rpm)
    assert (output.status, "--nopreun" in output.stdout) == (0, is_skipped)


@pytest.mark.parametrize(
    ("task", "survives"),
    [
        ("hello.instance-63ea2639-0252-11f2-ab6b-02420d24fdfc._app.2", True),
        ("hello.instance-63ea2639-0252-11f2-ab6b-02420d24fdfc._app.3", False),
        ("pod.instance-a3b37ebf-0252-11f2-ab6b-02420d24fdfc.b.1", True),
        ("pod.instance-a3b37ebf-0252-11f2-ab6b-02420d24fdfc.b.2", False),
    ],
)
def test_saved_znodes_do_not_list_a_later_task_of_the_same_instance(task: str, survives: bool) -> None:
    stored = StoredTasks(parsed([recorded("instances.jsonl").encode()]))
    assert (task in stored) == survives


def test_an_ended_task_of_the_canary_proves_no_offer(monkeypatch: pytest.MonkeyPatch) -> None:
    app = json.loads(recorded("../marathon-1.8.222/http/app-failing.json"))["body"]["app"]
    monkeypatch.setattr(Marathon, "tasks", lambda self, name: app["tasks"])
    probe = MarathonProbe(site())
    probe._canary = AppChange(CANARY, "created", version=app["version"])
    with Marathon({"node1": "http://127.0.0.1:1"}) as client:
        assert not probe._check_offers(client, "", "").holds


def test_adopt_names_the_pods_that_it_leaves_out() -> None:
    (finding,) = omitted_pods(json.loads(recorded("pods.json")))
    assert (finding.evidence, finding.severity) == ("/pod", Severity.WARNING)
