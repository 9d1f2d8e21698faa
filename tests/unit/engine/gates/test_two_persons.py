"""Gates that need two persons."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pandas as pd
import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rehearsal.waiting import until
from runbook import events
from runbook.cli import main
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.errors import GateRefused, ParameterError
from runbook.records.approvals import DIRECTORY, PendingApproval, SecondApproval
from runbook.signing import keys
from runbook.site import GATES, Site, settings

GATE = "restart-docker"
EVIDENCE = pd.DataFrame({"host": ["node1"], "consequence": ["3 containers end"]})
HOST = "name: demo\nhosts: [{name: node1, address: 192.0.2.1, roles: [docker]}]\n"


@pytest.fixture
def record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of a record, beside the keys of ann, the operator, of bob, and of eve, who is not listed."""
    lines = []
    for name in ("ann", "bob", "eve"):
        key = Ed25519PrivateKey.generate()
        (tmp_path / name).write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
        lines.append(f"{name}@example.org {keys.load(str(tmp_path / name)).public.text}\n")
    (tmp_path / "signers").write_text("".join(lines[:2]))
    monkeypatch.setenv(settings.KEY, str(tmp_path / "ann"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "record").mkdir()
    return tmp_path / "record"


def approval(record: Path, deadline: float = 60.0) -> Approval:
    second = SecondApproval(record, record.parent / "signers", deadline)
    return Approval(yes=True, two_persons=frozenset({GATE}), second=second)


def approve(record: Path, *options: str) -> tuple[int, str]:
    result = CliRunner().invoke(main, ["approve", str(record), "--gate", GATE, *options])
    return result.exit_code, result.output


def test_the_rollout_goes_on_once_a_second_person_has_signed(record: Path, emitted: list[events.Event]) -> None:
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(approval(record).ask, GATE, "restart docker on node1", EVIDENCE)
        until(lambda: any(event["event"] == "note" for event in emitted), seconds=60)
        status, shown = approve(record)
        assert status == 0
        assert "3 containers end" in shown
        for name, reason in (("ann", "is that of the person who approved the gate first"), ("eve", "is not in")):
            status, refused = approve(record, "--sign", str(record.parent / name))
            assert status == 1
            assert reason in refused
        assert not waiting.done()
        assert "approved by bob@example.org" in approve(record, "--sign", str(record.parent / "bob"))[1]
        assert waiting.result().approved
    (event,) = [event for event in emitted if event["event"] == "gate"]
    assert (event["answer"], event["how"], event["second"]) == ("approved", "--yes", "bob@example.org")
    assert [path.name for path in (record / DIRECTORY).iterdir()] == [f"{GATE}-{event['plan']}.json"]


def test_without_a_second_person_the_gate_is_refused(record: Path, emitted: list[events.Event]) -> None:
    with pytest.raises(GateRefused, match="needs two persons: no second person signed the plan"):
        approval(record, deadline=0.0).ask(GATE, "restart docker on node1", EVIDENCE)
    assert emitted[-1]["answer"] == "refused"
    with pytest.raises(GateRefused, match="needs two persons"):
        Approval(yes=True, two_persons=frozenset({GATE})).ask(GATE, "restart docker on node1")
    assert Approval(yes=True, two_persons=frozenset({GATE})).ask("kill-task", "kill a task").approved


def test_the_operator_needs_a_key(record: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(settings.KEY)
    with pytest.raises(GateRefused, match="needs two persons: the operator's signing key is not configured") as refused:
        approval(record).ask(GATE, "restart docker on node1")
    assert settings.KEY in str(refused.value.hint)


def test_the_operator_cannot_sign_twice_with_an_unlisted_key(record: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(settings.KEY, str(record.parent / "eve"))
    with pytest.raises(GateRefused, match="the operator's signature would not count: its key is not in"):
        approval(record, deadline=0.0).ask(GATE, "restart docker on node1")
    assert not (record / DIRECTORY).exists()


def test_the_number_of_approvers_is_for_all_gates_or_for_some() -> None:
    def two_persons(text: str) -> frozenset[str]:
        return Approval.of(
            Site.parse(f"{HOST}approvers: {text}\nallowed_signers: signers\n", Path("demo.yml"))
        ).two_persons

    assert two_persons("1") == frozenset()
    assert two_persons("2") == frozenset(GATES)
    assert two_persons("{restart-docker: 2}") == {GATE}


def test_two_approvers_need_a_file_of_keys() -> None:
    with pytest.raises(ParameterError, match="the keys of the second approvers are unknown"):
        Site.parse(f"{HOST}approvers: 2\n", Path("demo.yml"))
    with pytest.raises(ParameterError) as refused:
        Site.parse(f"{HOST}approvers: 3\n", Path("demo.yml"))
    assert [problem.line for problem in refused.value.problems] == [3] * len(refused.value.problems)


def waiting_plan(record: Path, host: str) -> str:
    """Leave a plan for a host that waits for the second person, and return its hash."""
    request = GateRequest(GATE, f"restart docker on {host}")
    assert SecondApproval(record, record.parent / "signers", 0.0)(request, GateAnswer(True, "--yes")) is None
    return request.plan


def test_signature_is_for_the_plan_that_was_read(record: Path, emitted: list[events.Event]) -> None:
    bob, read = str(record.parent / "bob"), waiting_plan(record, "node1")
    command = f"runbook approve {record} --gate {GATE} --hash {read[:16]} --sign KEY"
    assert command in approve(record)[1]
    assert any(command in event.get("text", "") for event in emitted)
    newer = waiting_plan(record, "node2")

    status, refused = approve(record, "--sign", bob)
    assert (status, "--sign needs --hash" in refused) == (1, True)
    assert [approve(record, "--hash", plan, "--sign", bob)[0] for plan in ("", "0" * 16)] == [2, 1]
    assert approve(record, "--hash", read[:8], "--sign", bob)[0] == 0
    assert approve(record, "--sign", bob)[0] == 1  # one plan waits, but it is not the one that was read
    assert PendingApproval.find(record, GATE).content["plan"] == newer


@pytest.mark.parametrize("principals", ["ann@example.org,ann", "ann,ann@example.org", "*@example.org", "bob;ann"])
def test_one_person_with_two_keys_is_not_two_persons(record: Path, principals: str) -> None:
    ann, other = (keys.load(str(record.parent / name)).public.text for name in ("ann", "bob"))
    lines = [f"ann@example.org {ann}", f"ann {ann}", *(f"{names} {other}" for names in principals.split(";"))]
    (record.parent / "signers").write_text("\n".join(lines))
    waiting_plan(record, "node1")
    status, refused = approve(record, "--sign", str(record.parent / "bob"))
    assert (status, "the person who approved the gate first" in refused) == (1, True)
