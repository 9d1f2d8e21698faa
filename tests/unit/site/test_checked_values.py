"""Values that a daemon or a notification parses are checked when the file is loaded, and have an effect."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import ParameterError, Problem
from runbook.records.notification import words_of
from runbook.site import Site, settings
from runbook.site.arguments import OperationArguments, validated
from runbook.site.effects import partly_without_effect

ROLES = "[zookeeper, mesos_master, mesos_slave, marathon, docker]"
SITE = "name: shop\nhosts:\n" + "".join(f"- {{name: n{n}, address: 192.0.2.{n}, roles: {ROLES}}}\n" for n in "123")
JSON = """'[{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 8401, "end": 8500}]}}]'"""


def load(text: str) -> Site:
    return Site.parse(SITE + text, Path("shop.yml"))


def refusal(text: str) -> Problem:
    with pytest.raises(ParameterError) as error:
        load(text)
    (problem,) = error.value.problems
    return problem


def test_a_number_that_is_too_large_is_called_that() -> None:
    problem = refusal("zookeeper: {settings: {maxClientCnxns: 99999999999}}")
    assert (problem.message, problem.hint) == ("the number is too large", "write one of at most 9 digits")


def found(entry: str, value: str, hosts: str = "3") -> str:
    return f"as_found:\n  {entry}:\n" + "".join(f"    n{n}: {value}\n" for n in hosts)


@pytest.mark.parametrize(
    ("entry", "value", "hint"),
    [
        ("mesos_master.work_dir", "", "null"),
        ("mesos_slave.resources", "cpus:2,mem:768", "`;` between"),
        ("mesos_slave.resources", "mem:2G", "without a unit"),
        ("mesos_slave.resources", "ports:[9-1]", "cpus:2"),
        ("mesos_slave.resources", """'[{"name": "cpus"}]'""", "cpus:2"),
        ("mesos_slave.resources", "'[1]'", "cpus:2"),
        ("mesos_slave.attributes", "rack=r1", "rack:r1"),
        ("mesos_slave.containerizers", "docker, mesos", "docker,mesos"),
        ("mesos_slave.executor_registration_timeout", "5m", "5mins"),
        ("mesos_slave.master", "zk:/192.0.2.1:2181/mesos", "zk://"),
        ("mesos_slave.port", "70000", "8080"),
        ("mesos_master.quorum", "two", "2"),
        ("mesos_master.quorum", "0", "2"),
        ("mesos_master.ip", "192.0.2.300", "192.0.2.10"),
        ("marathon.zk", "192.0.2.1:2181/marathon", "zk://"),
        ("marathon.hostname", "n3 n4", "without blanks"),
    ],
)
def test_a_slip_in_an_entry_warns_and_cannot_be_written(entry: str, value: str, hint: str) -> None:
    site = load(found(entry, value))
    (problem,) = site.warnings()
    assert (problem.line, problem.field) == (8, f"as_found.{entry}.n3")
    assert hint in problem.hint
    assert site.refusal_to_write(("as_found", entry, "n3")).hint == problem.hint
    assert site.refusal_to_write(("as_found", entry, "n2")) is None


@pytest.mark.parametrize(
    ("entry", "value"),
    [
        ("mesos_master.log_dir", "null"),
        ("mesos_master.work_dir", "relative/dir/"),
        ("mesos_master.quorum", "2"),
        ("mesos_master.ip", "0.0.0.0"),
        ("mesos_master.zk", "file:///etc/mesos/zk"),
        ("mesos_slave.resources", "cpus(*):2;mem(*):768"),
        ("mesos_slave.resources", JSON),
        ("mesos_slave.resources", "file:///etc/resources"),
        ("mesos_slave.master", "master@192.0.2.1:5050"),
        ("mesos_slave.hostname", "node_3.Example.org"),
        ("mesos_slave.master", "192.0.2.1:5050,192.0.2.2:5050"),
        ("marathon.master", "local"),
        ("marathon.LIBPROCESS_PORT", "0"),
    ],
)
def test_what_a_running_daemon_may_have_loads(entry: str, value: str) -> None:
    assert load(found(entry, value)).warnings() == []


@pytest.mark.parametrize("value", ["mailto:a@example.org, b@example.org", "'mailto: a@example.org ,b@example.org,'"])
def test_blanks_around_addresses_are_dropped(value: str) -> None:
    assert words_of(load(f"notify: {value}").notify)[-2:] == ["a@example.org", "b@example.org"]


@pytest.mark.parametrize("value", ["mailto:a@example.org; b@example.org", "mailto:-oQ/x", "post 'violet-crane", "' '"])
def test_a_notification_that_cannot_be_sent_is_reported(
    value: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (problem,) = load(f"notify: {value}").without_effect()  # such a file loaded in 0.5.0
    assert (problem.line, problem.field) == (6, "notify")
    assert "violet-crane" not in str(problem)
    (tmp_path / "settings.yml").write_text(f"notify: {value}")
    monkeypatch.setenv(settings.FILE, str(tmp_path / "settings.yml"))
    with pytest.raises(ParameterError, match=r"settings\.yml:1: notify"):
        settings.load()


def test_so_is_one_on_the_command_line() -> None:
    result = CliRunner().invoke(main, ["verify", "absent.yml", "--notify", "mailto:a;b"])
    assert result.exit_code == 2
    assert "--notify: expected addresses" in result.output


def test_an_empty_notification_is_none() -> None:
    assert not load("notify: ''").notify


@pytest.mark.parametrize("value", ["ops@example.org", "a@example.org, b@example.org"])
def test_an_address_without_mailto_is_a_warning(value: str) -> None:
    (warning,) = load(f"notify: {value}").without_effect()
    assert (warning.field, warning.message) == (
        "notify",
        "a mail address without mailto: would be run as a command, so no alarm is sent",
    )


@pytest.mark.parametrize("value", ["mailto:ops@example.org", "tell ops@example.org", "/opt/a@2/tell", "tell"])
def test_a_command_or_mailto_is_no_warning(value: str) -> None:
    assert load(f"notify: {value}").without_effect() == []


def test_a_mistyped_recipient_is_a_warning() -> None:
    (warning,) = load("backups: {recipients: [age1qqqq, keys.txt]}").without_effect()
    assert (warning.field, warning.message) == ("backups.recipients[0]", "not a public key, so backups fail")


@pytest.mark.parametrize(
    ("resources", "is_displaced"),
    [
        ("cpus:2", False),
        ("ports(*):[8401-8450];ports(web):[8451-8500]", False),
        (JSON, False),
        ("ports:[8080-8080,8401-8500]", False),  # with the port of Marathon
        ("ports:[8401-8450]", True),
        ("null", True),
    ],
)
def test_ports_that_an_entry_replaces_are_named_with_their_hosts(resources: str, is_displaced: bool) -> None:
    site = load("mesos: {slave: {ports: 8401-8500}}\n" + found("mesos_slave.resources", resources, "23"))
    warnings = [(problem.field, problem.message.partition(", because")[0]) for problem in site.without_effect()]
    assert warnings == [("mesos.slave.ports", "no effect on n2, n3")] * is_displaced


@pytest.mark.parametrize(
    ("hosts", "notes", "warnings"),
    [
        ("3", ["as_found keeps mesos_slave.resources on n3, in place of mesos.slave.mem"], []),
        ("123", [], ["mesos.slave.mem"]),
    ],
)
def test_a_parameter_is_named_once_whether_some_hosts_or_all_keep_their_flag(
    hosts: str, notes: list[str], warnings: list[str]
) -> None:
    site = load("mesos: {slave: {mem: 8000}}\n" + found("mesos_slave.resources", "mem:768", hosts))
    assert list(partly_without_effect(site, site.source)) == notes
    assert [problem.field for problem in site.without_effect()] == warnings


def test_digits_for_a_text_get_the_option_of_papermill() -> None:
    class Arguments(OperationArguments):
        backup: str = ""

    with pytest.raises(ParameterError, match="-r instead of -p"):
        validated(Arguments, {"backup": 20270102})
