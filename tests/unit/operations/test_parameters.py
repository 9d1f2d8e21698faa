"""Operations refuse wrong parameters, and unsafe changes of members, before any host is contacted."""

from pathlib import Path
from typing import Any

import nbformat
import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import ParameterError, StepFailed
from runbook.operations.members.transition import Transition
from runbook.site import Site
from tests.support.samples.demonstrations import WITH_DEMONSTRATIONS

NOTEBOOKS = Path(__file__).parents[3] / "notebooks"
LETTERS = {"z": "zookeeper", "m": "mesos_master", "s": "mesos_slave", "a": "marathon", "d": "docker", "r": "registry"}
THREE = "1:zmsadr 2:zmsa 3:zmsa"


def write(path: Path, hosts: str, more: str = "") -> str:
    """Write a parameter file. Each host is `NUMBER:ROLES[:MYID]`, with a letter for each role."""
    mesos = "mesos: {master: {allow_even: true}, slave: {containerizers: mesos}}"
    lines = ["name: test", "zookeeper: {allow_even: true}", mesos, more, "hosts:"]
    for host in hosts.split():
        number, letters, *myid = host.split(":")
        own = f", myid: {myid[0]}" if myid else ""
        roles = ", ".join(LETTERS[letter] for letter in letters)
        lines.append(f"- {{name: node{number}, address: 127.0.9.{number}, roles: [{roles}]{own}}}")
    path.write_text("\n".join(lines))
    return str(path)


def transition(directory: Path, before: str, after: str, lost: str = "", more: str = "") -> Transition:
    return Transition.of(
        Site.load(write(directory / "new.yml", after, more)), write(directory / "old.yml", before), lost
    )


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("drain_slaves", "hosts: no slave is named"),
        ("drain_slaves hosts=node9", "the site has no slave node9"),
        ("drain_slaves hosts=[node1] minutes=.inf", "not a finite decimal number"),
        ("drain_slaves hosts=node1 command=/no/such", "/no/such is not an executable file"),
        ("drain_slaves hosts=node1 command=a'b", "no closing quotation"),
        ("patch_hosts hosts=node9", "the site has no host node9"),
        ("patch_hosts hold=--nogpgcheck", "is not a name"),
        ("patch_hosts minutes=0", "not a number above 0"),
        ("drain_slaves host=node1", "Did you mean hosts?"),
        ("drain_slaves hosts=node1 mode=apply", "mode must be set with --mode"),
        ("return_slaves hosts=[]", "no slave is named"),
        ("change_members", "previous: no file is named"),
        ("change_members previous=missing.yml", "missing.yml"),
        ("change_members previous=site.yml", "both files give the same roles to the same hosts"),
        ("move_registry previous=site.yml", "has no registry on another host"),
        ("move_registry previous=site.yml retire=please", "expected true or false"),
        ("failover_drill drill=fire", "'fire' is not a drill"),
        ("failover_drill drill=slave", "no host is named"),
        ("failover_drill drill=quorum host=node1", "always targets the leader"),
        ("failover_drill drill=host host=node1,node2", "a drill affects one host"),
        ("failover_drill drill=partition host=node1", "runs on a lab only"),
        ("app", "required parameter missing"),
        ("app app=Shop!", "is not the id of an app"),
        ("app app=helo", "Did you mean hello?"),
        ("app app=hello action=undo", "'undo' is not a known action"),
        ("app app=hello version=2016-05-12T14:30:00.123Z", "deploy takes no version"),
        ("app app=hello action=revert version=last", "'last' is not a version"),
        ("app app=hello action=retire", "so the next apply would bring it back"),
        ("collect hours=-1", "-1 is not a number above 0"),
        ("investigate host=node9", "no host 'node9'"),
        ("investigate lines=0", "lines:"),
        ("cluster_check znodes=many", "'many' is not a number"),
    ],
)
def test_wrong_parameter_leaves_no_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    name, *values = words.split()
    options = ["--notebooks", str(NOTEBOOKS), "--outputs", "outputs", *(f"-p{value}" for value in values)]
    result = CliRunner().invoke(
        main, ["operate", name, write(tmp_path / "site.yml", THREE, WITH_DEMONSTRATIONS), *options]
    )
    assert (result.exit_code, result.output.count(message)) == (2, 1), result.output
    assert not (tmp_path / "outputs").exists()


@pytest.fixture
def started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """The parameters of the operations that passed validation; none is run."""
    calls = []

    def start(site: Path, options: dict[str, Any]) -> None:
        calls.append(options["parameters"])
        raise SystemExit(0)

    monkeypatch.setattr("runbook.run.rollout.start.start", start)
    monkeypatch.chdir(tmp_path)
    write(tmp_path / "site.yml", THREE)
    return calls


@pytest.mark.parametrize(("name", "line"), [("drain_slaves", 'hosts = ["node1"]'), ("cluster_check", "")])
def test_customised_notebook_may_have_more_parameters(started: list[dict[str, Any]], name: str, line: str) -> None:
    notebook = nbformat.read(NOTEBOOKS / "operations" / f"{name}.ipynb", as_version=4)
    (cell,) = (cell for cell in notebook.cells if "parameters" in cell.metadata.get("tags", []))
    cell.source += f'\nticket = ""\n{line}'
    Path("notebooks/operations").mkdir(parents=True)
    nbformat.write(notebook, f"notebooks/operations/{name}.ipynb")
    result = CliRunner().invoke(main, ["operate", name, "site.yml", "-pticket=OPS-1"])
    assert started == [{"ticket": "OPS-1"}], result.output


@pytest.mark.parametrize("command", ["true", "echo done: #1", "'echo' done"])
def test_text_parameter_is_passed_as_written(started: list[dict[str, Any]], command: str) -> None:
    options = ["--notebooks", str(NOTEBOOKS), "-phosts=[node1]", "-pminutes=2", f"-pcommand={command}"]
    result = CliRunner().invoke(main, ["operate", "drain_slaves", "site.yml", *options])
    assert started == [{"hosts": ["node1"], "minutes": 2, "command": command}], result.output


@pytest.mark.parametrize(
    ("after", "message"),
    [
        ("1:zmsadr 3:zmsa 4:zmsa:4", "the myid or the vote of node3 would change"),
        ("1:zmsadr 2:zmsa 4:zmsa", "node4 would take myid 3 while node3 still has it"),
        ("1:zmsadr 2:zmsa 3:msa", "fewer than 3 voters"),
        ("1:msadr 2:msa 3:msa 4:z:4 5:z:5 6:z:6", "no member of ZooKeeper stays"),
        (f"{THREE} 4:m 5:m 6:m 7:m", "only by one at a time"),
        ("1:zmsadr 2:zsa 3:zsa", "single-master mode"),
        ("1:zmsadr 2:zmsa 3:zsa 4:m 5:m 6:m", "masters are replaced and their number changes"),
        ("1:zmsad 2:zmsadr 3:zmsa", "move_registry"),
        ("1:zmsdr 2:zms 3:zms", "only one of the files has hosts with the role marathon"),
    ],
)
def test_unsafe_change_of_members_is_refused(tmp_path: Path, after: str, message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        transition(tmp_path, THREE, after)


def test_other_settings_are_not_changed_with_the_members(tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match="the files differ in the section marathon"):
        transition(tmp_path, THREE, f"{THREE} 4:s", more="marathon: {http_port: 8081}")


def test_only_a_former_host_can_be_lost(tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match="the site has no former host node3"):
        transition(tmp_path, THREE, f"{THREE} 4:s", lost="node3")


@pytest.mark.parametrize(
    ("before", "after", "lost", "ensembles"),
    [
        (THREE, f"{THREE} 4:z 5:z", "", ["1234", "12345"]),
        (f"{THREE} 4:z 5:z", THREE, "", ["1234", "123"]),
        (f"{THREE} 4:z 5:z", THREE, "node4", ["1235", "123"]),
        (THREE, "1:zmsadr 2:zmsa 4:zmsa:4", "", ["1234", "124"]),
        (THREE, "1:zmsadr 2:zmsa 4:zmsa", "node3", ["124"]),
        (THREE, "1:zmsadr 2:zmsa 4:zmsa:4", "node3", ["124"]),
        (THREE, f"{THREE} 4:s", "", []),
    ],
)
def test_ensemble_changes_by_one_member_at_a_time(
    tmp_path: Path, before: str, after: str, lost: str, ensembles: list[str]
) -> None:
    stages = transition(tmp_path, before, after, lost).stages
    assert ["".join(host.name[-1] for host in stage.after) for stage in stages] == ensembles


@pytest.mark.parametrize(
    ("myid", "works", "refuses", "hint"),
    [(2, "3.8.0", "3.4.6-1569965", "a myid above 3"), (4, "3.4.6", "3.8.0", "myid 2")],
)
def test_id_of_a_successor_depends_on_the_version(
    tmp_path: Path, myid: int, works: str, refuses: str, hint: str
) -> None:
    """Observed with ZooKeeper 3.4.6 and 3.8.0 on the lab's nodes."""
    (stage,) = transition(tmp_path, THREE, f"1:zmsadr 4:zmsa:{myid} 3:zmsa", "node2").stages
    stage.check_id(works)
    with pytest.raises(StepFailed, match=f"give it {hint} in"):
        stage.check_id(refuses)


def test_gate_names_every_daemon_that_restarts(tmp_path: Path) -> None:
    assert set(transition(tmp_path, THREE, f"{THREE} 4:s").table()["host"]) == {"node4"}
    table = transition(tmp_path, THREE, f"{THREE} 4:z 5:z").table().query("host == 'node2'")
    assert list(table["role"]) == ["zookeeper", "mesos_master", "marathon", "mesos_slave"]
