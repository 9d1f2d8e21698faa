"""Docker's trust: where it is configured, and steps that change daemon.json or the command line, never both."""

import json
from dataclasses import replace

import pytest

from runbook._util.hashing import sha256
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.errors import HostUnreachable, StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.docker import SETTINGS
from runbook.services.registry import trust
from runbook.services.registry.steps import DockerWithTrust, docker_service, dropin_content, trust_steps
from runbook.services.registry.trust import DROPIN, KEY, Trust, covers, insecure_flags
from runbook.site import Site
from runbook.steps import Absent, File
from runbook.steps.json_file import JsonMembers
from tests.support.models.docker import add_container, running_docker, without_docker
from tests.support.models.host import CLOCK, STARTED, ModelHost, on_models
from tests.support.models.registry_trust import read_trust
from tests.support.samples.registry_site import ADDRESS, EDITED, PACKAGED, TLS, UNIT, site

SYSCONFIG = UNIT.replace(
    "ExecStart=/usr/bin/docker daemon -H fd://",
    "EnvironmentFile=-/etc/sysconfig/docker\nExecStart=/usr/bin/docker daemon -H fd:// $OPTIONS \\\n  ${MORE}",
)


def step_of[Kind: FactStep](kind: type[Kind], current: Trust, parameters: Site | None = None, ca: bytes = b"") -> Kind:
    """The only step of its kind for a host."""
    (step,) = (step for step in trust_steps(parameters or site(), current, Mode.APPLY, ca) if isinstance(step, kind))
    return step


def after(step: FactStep, content: str | None) -> str | None:
    """The JSON in a file after a step, if it had `content` before; None if the step changes nothing."""
    assert isinstance(step, JsonMembers)
    host = ModelHost().mkdir("/etc/docker")
    if content is not None:
        host.write(SETTINGS, content)
    change = host.plan(step)
    if change is None:
        return None
    mark, brace, text = (change.payload.content or b"").decode().partition("{")
    return mark + json.dumps(json.loads(brace + text))


def model(pid: int, reported: tuple[str, ...] | None, watched: float = 0.0) -> ModelHost:
    """A host whose Docker runs two containers. `watched`: when daemon.json changed, if it exists."""
    host = running_docker(insecure=reported, pid=pid)
    if watched:
        host.write(SETTINGS, "{}", watched)
    return add_container(add_container(host, "registry", "registry:2.3.0"), "mesos-S0.1", "centos:7.2.1511")


def service(pid: int, reported: tuple[str, ...] | None, watched: float = 0.0) -> str:
    return model(pid, reported, watched).facts()


# reading


def test_the_packaged_unit_trusts_no_registry() -> None:
    current = read_trust()
    assert (current.flags, current.listed, current.effective) == ((), None, ("127.0.0.0/8",))
    assert current.command == "/usr/bin/docker daemon -H fd://"
    assert current.sources == ()  # the flag in a comment does not count


@pytest.mark.parametrize(
    ("files", "environment", "flags", "sources"),
    [
        ({PACKAGED: EDITED}, {}, (ADDRESS,), (PACKAGED,)),
        (
            {
                "/etc/systemd/system/docker.service.d/site.conf": "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd "
                "--insecure-registry=a:1 --insecure-registry b:2\n",
                PACKAGED: UNIT,
            },
            {},
            ("a:1", "b:2"),
            ("/etc/systemd/system/docker.service.d/site.conf",),
        ),
        (
            {PACKAGED: SYSCONFIG},
            {"/etc/sysconfig/docker": "# OPTIONS='--insecure-registry no:1'\nOPTIONS='--insecure-registry a:1'\n"},
            ("a:1",),
            ("/etc/sysconfig/docker",),
        ),
        (
            {PACKAGED: SYSCONFIG},
            {"/etc/sysconfig/docker": 'if [ -z "$X" ]; then\n  X=1\nfi\nMORE=--insecure-registry=10.0.0.0/8\n'},
            ("10.0.0.0/8",),
            ("/etc/sysconfig/docker",),
        ),
        (
            {PACKAGED: UNIT, "/etc/systemd/system/docker.service": EDITED},
            {},
            (ADDRESS,),
            ("/etc/systemd/system/docker.service",),
        ),
        ({"/etc/systemd/system/docker.service": UNIT, PACKAGED: EDITED}, {}, (), ()),
    ],
)
def test_the_flag_is_found_in_every_place(
    files: dict[str, str], environment: dict[str, str], flags: tuple[str, ...], sources: tuple[str, ...]
) -> None:
    current = read_trust(files, environment=environment)
    assert (current.flags, current.sources) == (flags, sources)


def test_the_runbooks_drop_in_is_not_part_of_the_unit() -> None:
    ours = dropin_content("/usr/bin/docker daemon -H fd://", [ADDRESS])
    assert read_trust({DROPIN: ours, PACKAGED: UNIT}).flags == ()


def test_the_report_of_the_daemon_overrides_its_files() -> None:
    settings = json.dumps({KEY: [ADDRESS]})
    assert read_trust(settings=settings).effective == ("127.0.0.0/8",)
    old = read_trust(
        settings=settings, reported=None, version="1.11.1", command="/usr/bin/docker daemon --insecure-registry=a:1"
    )
    assert old.effective == ("a:1", ADDRESS)


def test_an_unreachable_host_differs_from_one_without_docker(monkeypatch: pytest.MonkeyPatch) -> None:
    unreachable = Unknown("node2: no route", HostUnreachable("node2: no route"))
    on_models(monkeypatch, {"node1": without_docker(), "node2": unreachable}.get)
    trusts = trust.of(Hosts.of(site()).only("node1", "node2"), ADDRESS)
    assert trusts == {"node1": Trust(), "node2": Trust(problem="node2: no route")}


def test_a_flag_in_a_wrapper_prevents_changes() -> None:
    """A drop-in cannot add flags to it, and the key in daemon.json would keep Docker from starting."""
    wrapper = {"/usr/local/bin/start": "#!/bin/sh\nexec /usr/bin/dockerd --insecure-registry a:1\n"}
    assert read_trust({PACKAGED: "[Service]\nExecStart=/usr/local/bin/start\n"}, environment=wrapper).unclear


@pytest.mark.parametrize(
    ("entry", "covered"),
    [
        (ADDRESS, True),
        ("http://198.51.100.11:8600/", True),
        ("198.51.100.0/24", True),
        ("198.51.100.11", False),
        ("198.51.100.11:8700", False),
        ("198.51.101.0/24", False),
        ("registry.example:8600", False),
        ("", False),
    ],
)
def test_an_entry_covers_an_address_or_a_network(entry: str, covered: bool) -> None:
    assert covers(entry, ADDRESS) is covered


def test_a_registry_with_a_name_is_in_no_network() -> None:
    assert not covers("10.0.0.0/8", "registry.example:8600")
    assert covers("registry.example:8600", "registry.example:8600")


def test_flags_are_read_from_a_command_line() -> None:
    words = ["dockerd", "--insecure-registry", "a:1", "--insecure-registry=b:2", "-insecure-registry", "a:1"]
    assert insecure_flags(words) == ("a:1", "b:2")
    assert insecure_flags(["dockerd", "--insecure-registry"]) == ()


@pytest.mark.parametrize(
    ("live", "settings", "command", "restored"),
    [
        (True, None, "dockerd", True),
        (False, '{"live-restore": true}', "dockerd", False),  # the file is newer than the daemon
        (None, '{"live-restore": true}', "dockerd", True),  # not reported by 1.12
        (None, None, "dockerd --live-restore", True),
        (None, None, "dockerd", False),
    ],
)
def test_live_restore_is_read_from_the_daemon_first(
    live: bool | None, settings: str | None, command: str, restored: bool
) -> None:
    current = read_trust(settings=settings, command=command, live=live, containers=(("app", "no", "centos:7"),))
    assert current.live_restore is restored
    assert bool(current.stopped) is not restored


# insecure: the place


def test_without_the_flag_daemon_json_gets_the_registry() -> None:
    settings = '{"storage-driver": "overlay", "insecure-registries": ["10.1.1.1:5000"]}'
    current = read_trust(settings=settings)
    expected = after(step_of(JsonMembers, current), settings)
    assert expected is not None
    assert json.loads(expected) == {"storage-driver": "overlay", KEY: ["10.1.1.1:5000", ADDRESS]}
    assert Absent(DROPIN) not in trust_steps(site(), current, Mode.APPLY)
    assert Absent(DROPIN) in trust_steps(site(), replace(current, added=()), Mode.APPLY)


def test_with_the_flag_a_drop_in_adds_another_one() -> None:
    other = UNIT.replace("fd://\n", "fd:// --insecure-registry a:1\n")
    current = read_trust({PACKAGED: other})
    written = step_of(File, current)
    assert written.path == DROPIN
    assert str(written.content).endswith(
        f'[Service]\nEnvironment="RUNBOOK_INSECURE_REGISTRIES=--insecure-registry {ADDRESS}"\nExecStart=\n'
        "ExecStart=/usr/bin/docker daemon -H fd:// --insecure-registry a:1 $RUNBOOK_INSECURE_REGISTRIES\n"
    )
    assert after(step_of(JsonMembers, current), '{"debug": true}') is None
    # a second run writes the same
    again = read_trust({PACKAGED: other, DROPIN: str(written.content)})
    assert written in trust_steps(site(), again, Mode.APPLY)


def test_a_unit_edited_as_in_the_document_needs_no_change() -> None:
    current = read_trust({PACKAGED: EDITED}, reported=(ADDRESS,))
    assert [type(step) for step in trust_steps(site(), current, Mode.APPLY)] == [JsonMembers, DockerWithTrust]
    stale = read_trust({PACKAGED: EDITED, DROPIN: dropin_content("/usr/bin/docker daemon", [ADDRESS])})
    assert Absent(DROPIN) in trust_steps(site(), stale, Mode.APPLY)


def test_entries_in_both_places_move_to_the_command_line() -> None:
    settings = f'{{"debug": true, "{KEY}": ["b:2", "{ADDRESS}"]}}'
    current = read_trust({PACKAGED: EDITED}, settings=settings)
    assert '"RUNBOOK_INSECURE_REGISTRIES=--insecure-registry b:2"' in str(step_of(File, current).content)
    assert after(step_of(JsonMembers, current), settings) == '{"debug": true}'
    # the drop-in keeps them when the file has lost them
    again = read_trust({PACKAGED: EDITED, DROPIN: str(step_of(File, current).content)}, settings='{"debug": true}')
    assert again.added == ("b:2",)
    assert step_of(File, again) == step_of(File, current)
    # they return to the file if the flag is removed from the unit
    freed = read_trust({PACKAGED: UNIT, DROPIN: str(step_of(File, current).content)}, settings='{"debug": true}')
    content = after(step_of(JsonMembers, freed), '{"debug": true}')
    assert json.loads(content or "")[KEY] == ["b:2", ADDRESS]
    assert Absent(DROPIN) in trust_steps(site(), freed, Mode.APPLY)


def test_an_earlier_flag_of_the_unit_is_not_kept() -> None:
    once = UNIT.replace("fd://\n", "fd:// --insecure-registry a:1\n")
    written = str(step_of(File, read_trust({PACKAGED: once})).content)
    current = read_trust({PACKAGED: once.replace("a:1", "c:3"), DROPIN: written})
    assert current.added == (ADDRESS,)
    again = str(step_of(File, current).content)
    assert "--insecure-registry c:3 $" in again
    assert "a:1" not in again


def test_an_earlier_port_is_removed_only_from_the_runbooks_drop_in() -> None:
    other = UNIT.replace("fd://\n", "fd:// --insecure-registry a:1\n")
    ours = dropin_content("/usr/bin/docker daemon -H fd:// --insecure-registry a:1", ["198.51.100.11:8700"])
    written = str(step_of(File, read_trust({PACKAGED: other, DROPIN: ours})).content)
    assert f'REGISTRIES=--insecure-registry {ADDRESS}"' in written
    settings = f'{{"{KEY}": ["198.51.100.11:8700"]}}'
    content = after(step_of(JsonMembers, read_trust(settings=settings)), settings)
    assert json.loads(content or "")[KEY] == ["198.51.100.11:8700", ADDRESS]


@pytest.mark.parametrize("listed", [["198.51.100.11:5000"], [ADDRESS, "198.51.100.11:5000"]])
def test_another_registry_of_the_same_host_stays_in_the_drop_in(listed: list[str]) -> None:
    unit = UNIT.replace("fd://\n", "fd:// --insecure-registry a:1\n")
    first = str(step_of(File, read_trust({PACKAGED: unit}, settings=json.dumps({KEY: listed}))).content)
    assert step_of(File, read_trust({PACKAGED: unit, DROPIN: first})).content == first
    earlier = first.replace(ADDRESS, "198.51.100.11:8700")
    assert step_of(File, read_trust({PACKAGED: unit, DROPIN: earlier})).content == first


@pytest.mark.parametrize("files", [{PACKAGED: UNIT}, {PACKAGED: EDITED}, {PACKAGED: SYSCONFIG}])
@pytest.mark.parametrize("settings", [None, "{}", f'{{"{KEY}": []}}', f'{{"{KEY}": ["b:2"]}}'])
def test_the_entries_are_never_in_both_places(files: dict[str, str], settings: str | None) -> None:
    environment = {"/etc/sysconfig/docker": "OPTIONS=--insecure-registry=a:1\n"}
    current = read_trust(files, environment=environment, settings=settings)
    dropins = [str(step.content) for step in trust_steps(site(), current, Mode.APPLY) if isinstance(step, File)]

    listed = json.loads(after(step_of(JsonMembers, current), settings) or settings or "{}").get(KEY)
    ours = insecure_flags(" ".join(dropins).replace("=--insecure", " --insecure").replace('"', " ").split())

    assert listed is None or not current.flags
    trusted = {*(listed or ()), *current.flags, *ours}
    assert ADDRESS in trusted
    assert "b:2" in trusted or "b:2" not in (settings or "")


def test_an_address_in_an_insecure_network_needs_no_entry() -> None:
    settings = f'{{"{KEY}": ["198.51.100.0/24"]}}'
    members = step_of(JsonMembers, read_trust(settings=settings))
    assert after(members, settings) is None


def test_a_plan_begins_with_the_package() -> None:
    labels = [step.label for step in trust_steps(site(), Trust(), Mode.PLAN)]
    assert labels[0] == "package docker-engine"
    assert labels[-1] == "service docker"


@pytest.mark.parametrize("mode", list(Mode))
def test_a_host_in_an_unknown_state_is_not_changed(mode: Mode) -> None:
    """Its unit may have the flag: a change could prevent Docker from starting."""
    (step,) = trust_steps(site(), Trust(problem="node2: no answer within 60 s"), mode)
    assert step.label == "service docker"
    with pytest.raises(StepFailed, match="node2: no answer within 60 s"):
        step.plan_on(ModelHost().facts(), frozenset())


SHELL = UNIT.replace(
    "ExecStart=/usr/bin/docker daemon -H fd://",
    "EnvironmentFile=-/etc/sysconfig/docker\n"
    "ExecStart=/bin/sh -c '/usr/bin/docker daemon -H fd:// $INSECURE_REGISTRY 2>&1 | logger -t docker'",
)
"""A unit that starts Docker through a shell, because of a pipe."""


def test_a_flag_that_a_shell_may_add_prevents_changes() -> None:
    flag = {"/etc/sysconfig/docker": "INSECURE_REGISTRY='--insecure-registry a:1'\n"}
    current = read_trust({PACKAGED: SHELL}, environment=flag, reported=None, version="1.10.3")
    (step,) = trust_steps(site(), current, Mode.APPLY)
    with pytest.raises(StepFailed, match="sets --insecure-registry, and the unit starts Docker through a shell"):
        step.plan_on(service(77, None), frozenset())
    trusting = read_trust({PACKAGED: SHELL}, environment=flag, reported=(ADDRESS,))
    (step,) = trust_steps(site(), trusting, Mode.APPLY)
    assert step.plan_on(service(77, (ADDRESS,)), frozenset()) is None
    labels = [step.label for step in trust_steps(site(TLS), current, Mode.APPLY, b"CA")]
    assert labels[1:] == [f"file /etc/docker/certs.d/{ADDRESS}/ca.crt", "service docker"]
    # without the flag daemon.json is used
    without = read_trust({PACKAGED: SHELL})
    assert json.loads(after(step_of(JsonMembers, without), None) or "") == {KEY: [ADDRESS]}


# tls


def test_tls_adds_the_ca_and_removes_the_insecure_entry() -> None:
    settings = f'{{"{KEY}": ["b:2", "{ADDRESS}"]}}'
    current = read_trust(settings=settings)
    written = step_of(File, current, site(TLS), b"CA")
    assert (written.path, written.content) == (f"/etc/docker/certs.d/{ADDRESS}/ca.crt", b"CA")
    members = step_of(JsonMembers, current, site(TLS))
    assert after(members, settings) == f'{{"{KEY}": ["b:2"]}}'
    assert after(members, None) is None
    assert Absent(DROPIN) in trust_steps(site(TLS), replace(current, added=(ADDRESS,)), Mode.APPLY)


def test_tls_empties_the_list_after_daemon_json_was_removed() -> None:
    """A reload without the key does not change the daemon's list (Docker 20.10: rm, SIGHUP, docker info)."""
    tls = site(TLS)
    current = read_trust(reported=(ADDRESS,))
    assert (current.listed, trust.trusts(current.effective, ADDRESS)) == (None, True)
    written = after(step_of(JsonMembers, current, tls), None)
    assert written is not None
    assert json.loads(written) == {KEY: []}
    change = step_of(DockerWithTrust, current, tls).plan_on(service(77, (ADDRESS,)), frozenset({SETTINGS}))
    assert change is not None
    assert change.actions == ("reload",)

    # after the reload nothing is left to do
    settled = read_trust(settings=written)
    assert after(step_of(JsonMembers, settled, tls), written) is None
    assert step_of(DockerWithTrust, settled, tls).plan_on(service(77, ()), frozenset()) is None


@pytest.mark.parametrize(("removed", "restarts"), [(STARTED + 100, True), (STARTED - 100, False)])
def test_tls_restarts_an_old_daemon_after_daemon_json_was_removed(removed: float, restarts: bool) -> None:
    state = model(77, None).mkdir("/etc/docker", modified=removed).facts()
    current = read_trust(version="1.11.1", reported=None)
    change = step_of(DockerWithTrust, current, site(TLS)).plan_on(state, frozenset())
    assert (change is not None) is restarts
    assert step_of(DockerWithTrust, current).plan_on(state, frozenset()) is None


def test_a_byte_order_mark_needs_docker_23() -> None:
    marked = "\ufeff" + json.dumps({"debug": True}) + "\n"
    new = read_trust(settings=marked, version="23.0.1")
    written = after(step_of(JsonMembers, new), marked)
    assert written is not None
    assert written.startswith("\ufeff{")
    assert json.loads(written.removeprefix("\ufeff")) == {"debug": True, KEY: [ADDRESS]}
    assert read_trust(settings=written).listed == (ADDRESS,)

    old = read_trust(settings=marked)
    with pytest.raises(StepFailed, match=r"begins with a byte order mark .*Docker accepts only from version 23 on"):
        after(step_of(JsonMembers, old), marked)


@pytest.mark.parametrize(("lost", "names"), [(True, True), (False, False)])
def test_a_removed_file_is_detected_by_its_directory(lost: bool, names: bool) -> None:
    """The time of a directory is that of its last change: without a matching entry, one was removed."""
    host = model(77, None).write("/etc/docker/key.json", "", STARTED + 10)
    host.mkdir("/etc/docker", modified=STARTED + (70 if lost else 10))
    change = host.plan(step_of(DockerWithTrust, read_trust(version="1.11.1", reported=None), site(TLS)))
    assert (change is not None and "a file was removed" in change.diff) is names


def test_with_tls_entries_stay_in_one_place_too() -> None:
    other = UNIT.replace("fd://\n", "fd:// --insecure-registry a:1\n")
    settings = f'{{"{KEY}": ["b:2", "{ADDRESS}"]}}'
    current = read_trust({PACKAGED: other}, settings=settings)
    made = [step for step in trust_steps(site(TLS), current, Mode.APPLY, b"CA") if isinstance(step, File)]
    assert [step.path for step in made] == [f"/etc/docker/certs.d/{ADDRESS}/ca.crt", DROPIN]
    assert 'REGISTRIES=--insecure-registry b:2"' in str(made[1].content)
    assert after(step_of(JsonMembers, current, site(TLS)), settings) == "{}"


@pytest.mark.parametrize(
    ("files", "settings", "reason"),
    [
        ({PACKAGED: EDITED}, None, f"--insecure-registry in {PACKAGED} covers {ADDRESS}"),
        ({PACKAGED: UNIT}, f'{{"{KEY}": ["198.51.100.0/24"]}}', "198.51.100.0/24 in insecure-registries"),
    ],
)
def test_tls_refuses_entries_that_disable_verification(
    files: dict[str, str], settings: str | None, reason: str
) -> None:
    current = read_trust(files, settings=settings)
    with pytest.raises(StepFailed, match=reason):
        docker_service(site(TLS), ADDRESS, current).plan_on(service(77, ()), frozenset())


def test_an_insecure_registry_needs_no_ca() -> None:
    ca = Absent(f"/etc/docker/certs.d/{ADDRESS}/ca.crt")
    assert ca in trust_steps(site(), Trust(ca="1" * 64), Mode.APPLY)
    assert ca not in trust_steps(site(), Trust(), Mode.APPLY)


# the service


def docker(**current: object) -> DockerWithTrust:
    base = read_trust(containers=(("registry", "always", "registry:2.3.0"), ("mesos-S0.1", "", "centos:7.2.1511")))
    return docker_service(site(), ADDRESS, replace(base, **current))  # type: ignore[arg-type]


def test_a_daemon_that_reports_the_registry_is_not_restarted() -> None:
    assert docker().plan_on(service(77, (ADDRESS,), watched=CLOCK.now - 1), frozenset()) is None


def test_an_old_client_needs_a_restart_after_a_change() -> None:
    # A client of 1.11 shows no registries (moby/moby, v1.11.1, api/client/info.go).
    # A client may be older than its daemon.
    change = docker(reported=None, version="20.10.24").plan_on(service(77, None), frozenset({SETTINGS}))
    assert change is not None
    assert (change.summary, change.actions) == ("restart", ("restart",))


def test_a_changed_daemon_json_is_reloaded() -> None:
    change = docker().plan_on(service(77, ()), frozenset({SETTINGS}))
    assert change is not None
    assert (change.summary, change.gate) == ("reload", None)
    assert "kill -s HUP" in docker().script(change)
    # the next run completes one that ended between the file and the signal
    left = docker().plan_on(service(77, ()), frozenset())
    assert left is not None
    assert left.summary == "reload"
    # it waits for the entry that covers the registry, which may be a network
    assert f"grep -qF -e '\"{ADDRESS}\"'" in docker().script(change)
    assert "grep -qF -e '\"198.51.100.0/24\"'" in docker(listed=("198.51.100.7/24",)).script(change)
    assert f"grep -qF -e '\"{ADDRESS}\"'" in docker(listed=(f"http://{ADDRESS}",)).script(change)


def test_a_restart_before_17_06_is_behind_a_gate() -> None:
    change = docker(version="1.11.1").plan_on(service(77, None), frozenset({SETTINGS}))
    assert change is not None
    assert (change.summary, change.gate) == ("restart", "restart-docker")
    assert "stops 2 containers: mesos-S0.1 (centos:7.2.1511), registry (registry:2.3.0)" in change.consequence


def test_an_old_daemon_is_restarted_if_its_files_are_newer() -> None:
    old = docker(version="1.11.1")
    assert old.plan_on(service(77, None, watched=STARTED - 100), frozenset()) is None
    change = old.plan_on(service(77, None, watched=STARTED + 100), frozenset())
    assert change is not None
    assert change.actions == ("restart",)


@pytest.mark.parametrize(
    ("expected", "arguments", "pid", "restarts"),
    [
        (site(), (), 77, True),  # the flag was added to the unit after the daemon had started
        (site(), (ADDRESS,), 77, False),
        (site(), (), 78, False),  # another process: restarted meanwhile
        (site(TLS), (ADDRESS,), 77, True),  # the flag was taken out of the unit
        (site(TLS), ("a:1",), 77, False),
    ],
)
def test_an_old_daemon_is_restarted_if_its_command_line_differs(
    expected: Site, arguments: tuple[str, ...], pid: int, restarts: bool
) -> None:
    """As in the document, with 1.11: the unit edited, `systemctl daemon-reload`, and no restart."""
    flags = (ADDRESS,) if expected.registry.security == "insecure" else ()
    current = Trust(installed=True, pid=77, version="1.11.1", flags=flags, sources=(PACKAGED,), arguments=arguments)
    change = docker_service(expected, ADDRESS, current).plan_on(service(pid, None), frozenset())
    assert (change is not None and change.actions == ("restart",)) is restarts


@pytest.mark.parametrize("current", [{"flags": ("a:1",)}, {"arguments": ("a:1",)}])
def test_a_changed_command_line_needs_a_restart(current: dict[str, object]) -> None:
    change = docker(**current).plan_on(service(77, ()), frozenset({DROPIN}))
    assert change is not None
    assert (change.actions, change.gate) == (("restart",), "restart-docker")


def test_a_restart_without_containers_needs_no_gate() -> None:
    change = docker(version="1.13.0", containers=()).plan_on(running_docker(insecure=()).facts(), frozenset({SETTINGS}))
    assert change is not None
    assert (change.summary, change.gate) == ("restart", None)


def test_a_later_drop_in_is_reported() -> None:
    later = "/etc/systemd/system/docker.service.d/zz.conf"
    text = "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd --insecure-registry a:1\n"
    current = read_trust({PACKAGED: UNIT, later: text})
    with pytest.raises(StepFailed, match=f"{later} sets ExecStart after {DROPIN}"):
        docker_service(site(), ADDRESS, current).plan_on(service(77, ()), frozenset())


def test_another_configuration_file_is_reported() -> None:
    current = read_trust({PACKAGED: UNIT.replace("fd://\n", "fd:// --config-file /etc/docker/other.json\n")})
    (step,) = trust_steps(site(), current, Mode.APPLY)
    with pytest.raises(StepFailed, match=r"reads /etc/docker/other\.json instead of"):
        step.plan_on(service(77, ()), frozenset())


# showing


def test_the_table_shows_trust_its_source_and_warnings() -> None:
    current = {
        "node1": read_trust(settings=json.dumps({KEY: [ADDRESS]}), reported=(ADDRESS,)),
        "node2": read_trust(reported=("198.51.100.11:8700",)),
        "node3": read_trust(settings=json.dumps({KEY: [ADDRESS]})),
        "node4": read_trust({PACKAGED: EDITED}, settings=json.dumps({KEY: []}), reported=(ADDRESS,)),
        "node5": Trust(),
        "node6": Trust(problem="no route"),
    }
    frame = trust.table(site(), current).cells.set_index("host")
    assert list(frame[f"trusts {ADDRESS}"]) == [
        "✓ insecure",
        "✗ no",
        "✗ configured, but Docker must be restarted",
        "✓ insecure",
        "– Docker is not installed",
        "✗ no route",
    ]
    assert list(frame["configured in"])[:4] == [SETTINGS, "", SETTINGS, PACKAGED]
    assert frame.loc["node2", "notes"] == "⚠ 198.51.100.11:8700 is the same host with another port"
    assert "will not start again" in str(frame.loc["node4", "notes"])


@pytest.mark.parametrize(
    ("ca", "reported", "trusted", "reason"),
    [
        (sha256(b"CA"), (), True, "by the CA"),
        ("", (), False, "the CA is missing"),
        (sha256(b"another"), (), False, "another CA is installed"),
        (sha256(b"CA"), (ADDRESS,), False, "insecure: Docker does not verify the certificate"),
    ],
)
def test_tls_trust_needs_the_right_ca(ca: str, reported: tuple[str, ...], trusted: bool, reason: str) -> None:
    assert trust.judge(site(TLS), read_trust(ca=ca, reported=reported), b"CA") == (trusted, reason)
