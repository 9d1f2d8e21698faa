"""The command lines of the Mesos doubles."""

from pathlib import Path

import pytest
from rehearsal_support.recordings import recorded

from rehearsal.doubles.mesos import flags
from rehearsal.doubles.mesos.flags import MASTER, SLAVE, FlagError, Flags, duration

SET_BY_RECORDING = {
    "ip",
    "port",
    "zk",
    "master",
    "work_dir",
    "cluster",
    "quorum",
    "resources",
    "systemd_enable_support",
}
INSTALLATION = {"webui_dir", "launcher_dir", "launcher"}
"""Flags whose default depends on the installation."""


@pytest.mark.parametrize(("known", "name"), [(MASTER, "leader_flags.json"), (SLAVE, "slave1_flags.json")])
def test_defaults_are_those_of_the_recorded_flags(known: dict[str, str | None], name: str) -> None:
    shown: dict[str, str] = recorded(f"three-masters/{name}")[0]["flags"]
    defaults = Flags(known, [], {}).values
    ignored = SET_BY_RECORDING | INSTALLATION
    assert {n: v for n, v in defaults.items() if n not in ignored} == {
        n: v for n, v in shown.items() if n not in ignored
    }
    assert Flags(known, [f"--{name}={value}" for name, value in shown.items()], {}).values == defaults | shown


def test_the_command_line_overrides_the_environment_and_the_defaults() -> None:
    environ = {"MESOS_PORT": "1", "MESOS_QUORUM": "3", "MESOS_SANDBOX": "ignored", "PORT": "9"}
    values = Flags(MASTER, ["--port=2"], environ)
    assert (values["port"], values["quorum"], values["registry"]) == ("2", "3", "replicated_log")
    assert values.get("cluster") is None


def test_forms_of_values(tmp_path: Path) -> None:
    assert Flags(SLAVE, ["--no-switch_user"], {})["switch_user"] == "false"
    assert Flags(SLAVE, ["--cgroups_enable_cfs"], {}).is_true("cgroups_enable_cfs")
    assert Flags(SLAVE, [], {"MESOS_STRICT": "0"})["strict"] == "false"
    (tmp_path / "zk").write_text("zk://a:2181/mesos\n")
    assert Flags(MASTER, [f"--zk=file://{tmp_path}/zk"], {})["zk"] == "zk://a:2181/mesos"
    assert [duration(text) for text in ("5mins", "15secs", "1weeks", "0ns")] == [300, 15, 604800, 0]


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["--ip.bak=1"], "Failed to load unknown flag 'ip.bak'"),
        (["--no-foo"], "Failed to load unknown flag 'foo' via 'no-foo'"),
        (["--port=1", "--port=2"], "Duplicate flag 'port' on command line"),
        (["--port"], "Failed to load non-boolean flag 'port': Missing value"),
        (["--no-port"], "Failed to load non-boolean flag 'port' via 'no-port'"),
        (["--no-quiet=yes"], "Failed to load boolean flag 'quiet' via 'no-quiet' with value 'yes'"),
        (["--port=many"], "Failed to load flag 'port': Failed to load value 'many'"),
        (["--slave_ping_timeout=soon"], "Failed to load flag 'slave_ping_timeout': Failed to load value 'soon'"),
    ],
)
def test_wrong_flags_are_refused_in_the_words_of_stout(argv: list[str], message: str) -> None:
    with pytest.raises(FlagError) as refusal:
        Flags(MASTER, argv, {})
    assert str(refusal.value).startswith(message)


def test_a_wrong_flag_ends_the_program_with_its_usage(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        flags.load("mesos-master", MASTER, ["--nonsense"])
    assert end.value.code == 1
    output = capsys.readouterr().err
    assert output.startswith("Failed to load unknown flag 'nonsense'\n\nUsage: mesos-master [options]\n")
    assert "--[no-]quiet" in output


def test_the_version_identifies_the_double(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        flags.load("mesos-slave", SLAVE, ["--version"])
    assert end.value.code == 0
    assert capsys.readouterr().out == "mesos 0.28.0 (rehearsal double)\n"
