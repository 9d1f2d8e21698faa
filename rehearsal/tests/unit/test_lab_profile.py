"""The profile centos7: its shims refuse what the programs of CentOS 7 refuse, and print as those do.

The expected messages are from the sources that each shim names. The tests run the shims in a temporary directory
instead of /opt/centos7, with doubles of the programs behind them where their output matters.
"""

import re
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from rehearsal_support.recordings import PAYLOADS

from rehearsal.cluster import up
from rehearsal.errors import LabError
from rehearsal.profile import PROFILES, Profile
from rehearsal.rpms import RECIPES

HOME = "/opt/centos7"
Run = Callable[..., "tuple[int, str, str]"]
AddProgram = Callable[[str, str], None]


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of the shims. They look for programs in `programs` below it first, and then on this machine."""
    home = tmp_path_factory.mktemp("centos7")
    programs = home / "programs"
    programs.mkdir()
    files = {path: entry for path, entry in Profile().files().items() if path.startswith(HOME[1:])}
    texts = {path.removeprefix(f"{HOME[1:]}/"): entry.data.decode() for path, entry in files.items() if entry.data}
    texts["bin/docker"] = (RECIPES / "docker-engine" / "docker-1.11").read_text()
    texts["lib/docker-flags.sh"] = (RECIPES / "docker-engine" / "flags-1.11.sh").read_text()
    for path, text in texts.items():
        target = home / path
        target.parent.mkdir(parents=True, exist_ok=True)
        moved = text.replace(HOME, str(home)).replace("for place in /usr/bin", f"for place in {programs} /usr/bin")
        moved = re.sub(r"/usr/bin/(systemctl|journalctl|docker|ss)\b", rf"{programs}/\1", moved)
        target.write_text(moved)
        target.chmod(0o755)
    for path, entry in files.items():
        if entry.link:
            (home / path.removeprefix(f"{HOME[1:]}/")).symlink_to(entry.link)
    return home


@pytest.fixture
def run(home: Path) -> Run:
    """Run a shim. Return exit status, standard output and standard error."""

    def run(name: str, *arguments: str) -> tuple[int, str, str]:
        result = subprocess.run([home / "bin" / name, *arguments], capture_output=True, text=True, check=False)
        return result.returncode, result.stdout, result.stderr

    return run


@pytest.fixture
def add_program(home: Path) -> AddProgram:
    """Add a double of a program from the text of a script."""

    def add(name: str, script: str) -> None:
        (home / "programs" / name).write_text(f"#!/bin/dash\n{script}\n")
        (home / "programs" / name).chmod(0o755)

    return add


@pytest.mark.parametrize(
    ("command", "status", "message"),
    [
        ("stat --cached=always /etc", 1, "stat: unrecognized option '--cached=always'\nTry 'stat --help' for"),
        ("timeout -v 1 true", 125, "timeout: invalid option -- 'v'\nTry 'timeout --help' for"),
        ("ls --zero /", 2, "ls: unrecognized option '--zero'"),
        ("head -z /etc/hostname", 1, "head: invalid option -- 'z'"),
        ("sha256sum --ignore-missing -c x", 1, "sha256sum: unrecognized option '--ignore-missing'"),
        ("env -S true", 125, "env: invalid option -- 'S'"),
        ("sync -f /etc", 1, "sync: invalid option -- 'f'"),
        ("systemctl show --value -p MainPID x", 1, "systemctl: unrecognized option '--value'\n"),
        ("systemctl is-system-running --wait", 1, "systemctl: unrecognized option '--wait'\n"),
        ("systemctl revert x", 1, "Unknown operation 'revert'.\n"),
        ("journalctl -g x", 1, "journalctl: invalid option -- 'g'\n"),
        ("journalctl -q -o short-full", 1, "Unknown output format 'short-full'.\n"),
        ("journalctl -q --since 2026-01-02T03:04:05", 1, "Failed to parse timestamp: 2026-01-02T03:04:05\n"),
        ("ip -br addr", 255, 'Option "-br" is unknown, try "ip -help".\n'),
        ("curl --retry-connrefused x", 2, "curl: option --retry-connrefused: is unknown\n"),
        ("find / -files0-from -", 1, "find: unknown predicate `-files0-from'\n"),
        ("tar --sort=name -c x", 2, "tar: unrecognized option '--sort=name'\n"),
        ("flock --no-fork x true", 64, "flock: unrecognized option '--no-fork'\n"),
        ("flock -w 0 9", 64, "flock: timeout cannot be zero\n"),
        ("ps -o pid,times -p 1", 1, 'error: unknown user-defined format specifier "times"\n'),
        ("docker image ls", 1, "docker: 'image' is not a docker command.\nSee 'docker --help'.\n"),
        ("docker info -f x", 125, "flag provided but not defined: -f\nSee 'docker info --help'.\n"),
        ("docker exec -e A=b c true", 125, "flag provided but not defined: -e\nSee 'docker exec --help'.\n"),
        ("docker login --password-stdin x", 125, "flag provided but not defined: --password-stdin\n"),
        ("docker logs x --tail 5", 1, 'docker: "logs" requires 1 argument.\n'),
        ("docker run --rm -d x", 1, "Conflicting options: --rm and -d\n"),
    ],
)
def test_unsupported_options_are_refused_as_by_the_old_program(
    run: Run, command: str, status: int, message: str
) -> None:
    code, output, errors = run(*command.split())

    assert (code, output, errors[: len(message)]) == (status, "", message)


@pytest.mark.parametrize(
    "command",
    [
        "stat -L -c %a /etc",
        "head -1 /etc/passwd",
        "tail -n +2 /etc/passwd",
        "timeout -k 1 5 true",
        "date -u +%Y",
        "sha256sum /etc/passwd",
        "find /etc/passwd -newermt @0",
        "ls -t --color=never /etc/passwd",
        "env -u HOME A=b true",
    ],
)
def test_supported_options_run_the_program(run: Run, command: str) -> None:
    plain = subprocess.run(command.split(), capture_output=True, text=True, check=True)

    assert run(*command.split()) == (0, plain.stdout, plain.stderr)


@pytest.mark.parametrize("short", ["ab:c::", "+ab:c::"])
@pytest.mark.parametrize(
    ("arguments", "is_usual"),
    [
        ("", True),
        ("-a -b -a -c x", True),
        ("x --all - --base 'y z' --colour '' -- -b", True),
        ("-a 5 sh -c 'one\ntwo' --all", True),
        ("-b", False),
        ("-z", False),
        ("-ab x", False),
        ("--al", False),
        ("--base=x", False),
        ("--all,base: x", False),
        ('"it\'s"', False),
    ],
)
def test_usual_options_are_parsed_as_by_getopt(home: Path, short: str, arguments: str, is_usual: bool) -> None:
    words, long = shlex.split(arguments), "all,base:,colour::"
    script = f'. {home}/lib/shim.sh; short={short} long={long}; usual "$@" && printf "%s\\n" "$options"'
    parsed = subprocess.run(["dash", "-c", script, "sh", *words], capture_output=True, check=False)
    getopt = subprocess.run(
        ["getopt", "-s", "sh", "-o", short, "-l", long, "--", *words], capture_output=True, check=False
    )

    assert (parsed.returncode, parsed.stdout) == ((0, getopt.stdout) if is_usual else (1, b""))


def test_sync_ignores_its_arguments(run: Run, add_program: AddProgram) -> None:
    add_program("sync", 'echo "synced $*"')

    assert run("sync", "/etc/passwd") == (0, "synced \n", "sync: ignoring all arguments\n")


def test_the_zone_of_an_iso_8601_time_has_no_colon(run: Run) -> None:
    assert run("date", "-u", "-Iseconds", "-d", "@0") == (0, "1970-01-01T00:00:00+0000\n", "")


def test_ss_prints_as_iproute2_of_centos_7(run: Run, add_program: AddProgram) -> None:
    header = "State  Recv-Q Send-Q Local Address:Port Peer Address:Port"
    add_program(
        "ss",
        f"echo '{header} Process'; echo 'LISTEN 0 50 *:2181 *:* users:((\"java\",pid=7,fd=4))'; "
        "echo 'LISTEN 0 9 0.0.0.0:22 0.0.0.0:*'; echo 'LISTEN 0 9 [::1]:25 [::]:*'",
    )

    assert run("ss", "-H", "-ltn") == (0, "Usage: ss [ OPTIONS ]\n", "ss: invalid option -- 'H'\n")
    rows = ['LISTEN 0 50 :::2181 :::* users:(("java",7,4))', "LISTEN 0 9 *:22 *:*", "LISTEN 0 9 ::1:25 :::*"]
    assert run("ss", "-ltnp")[1].splitlines() == [header, *rows]


def test_systemctl_shows_properties_with_the_names_of_219(run: Run, add_program: AddProgram) -> None:
    shown = "MainPID=7\nNRestarts=2\nEnvironmentFiles=/etc/default/a (ignore_errors=yes)\nInvocationID=x\n"
    add_program("systemctl", f"printf '%s' '{shown}Listen=/run/a.sock (Stream)\nDropInPaths=\n'")

    assert run("systemctl", "show", "-p", "MainPID", "a")[1].splitlines() == [
        "MainPID=7",
        "EnvironmentFile=/etc/default/a (ignore_errors=yes)",
        "ListenStream=/run/a.sock",
        "DropInPaths=",
    ]


def test_is_active_exits_with_3_if_any_unit_is_not_active(run: Run, add_program: AddProgram) -> None:
    state = "[ $1 != is-active ] || for u; do case $u in (a) echo active ;; (?) echo inactive ;; esac; done"
    add_program("systemctl", f'{state}; case "$*" in (list-units*" b") echo b.service ;; esac')

    assert run("systemctl", "is-active", "a", "b", "c") == (3, "active\ninactive\nunknown\n", "")
    assert run("systemctl", "is-active", "-q", "a") == (0, "", "")


def recorded(recording: str, command: str) -> tuple[int, str]:
    """Return the status and the output, with that of stderr, of the last run of a command in a recording."""
    text = (PAYLOADS / "centos7" / f"{recording}.txt").read_text()
    output, status = re.findall(rf"(?ms)^\$ {re.escape(command)}\n(.*?)^\[(?:exit )?(\d+)\]$", text)[-1]
    return int(status), output


def printing(text: str) -> str:
    return f"printf %s {shlex.quote(text)}"


def test_ss_labels_udp_as_the_recorded_one(run: Run, add_program: AddProgram) -> None:
    debian = """\
Netid State Recv-Q Send-Q Local Address:Port Peer Address:Port Process
udp UNCONN 0 0 0.0.0.0:514 0.0.0.0:* users:(("python2.7",pid=614,fd=7))
tcp LISTEN 0 5 127.0.0.1:5050 0.0.0.0:* users:(("python2.7",pid=614,fd=4))
tcp LISTEN 0 5 0.0.0.0:2181 0.0.0.0:* users:(("python2.7",pid=614,fd=3))
tcp LISTEN 0 5 [::ffff:127.0.0.1]:3888 *:* users:(("python2.7",pid=614,fd=6))
tcp LISTEN 0 5 *:8080 *:* users:(("python2.7",pid=614,fd=5))
"""
    add_program("ss", printing(debian))

    assert run("ss", "-lntup")[1].split() == recorded("ss-3.10", "ss -lntup")[1].split()


@pytest.mark.parametrize(
    ("command", "debian"),
    [
        ("journalctl -q --no-pager -u nosuch", ""),
        ("journalctl -q -o cat --no-pager -t nosuch", ""),
        ("journalctl -S today -n 1", ""),
        ("journalctl -o short-unix -n 1", ""),
        ("systemctl show --value -p MainPID demo", ""),
        ("systemctl revert demo", ""),
        ("systemctl show -p LoadState,UnitFileState legacy", "LoadState=loaded\nUnitFileState=generated\n"),
        (
            "systemctl show -p TasksMax,NRestarts,RandomizedDelayUSec,AmbientCapabilities,PassEnvironment demo",
            "NRestarts=0\nTasksMax=4915\nAmbientCapabilities=\nPassEnvironment=\n",
        ),
    ],
)
def test_a_shim_answers_as_the_recorded_systemd(run: Run, add_program: AddProgram, command: str, debian: str) -> None:
    add_program(command.split()[0], printing(debian))

    status, output, errors = run(*command.split())

    assert (status, output + errors) == recorded("systemd-219-19", command)


@pytest.mark.parametrize(
    ("debian", "line"),
    [
        ('Environment="OPTS=--a=1 --b=2" B=x', r"Environment=OPTS=--a=1\x20--b=2 B=x"),
        ("Environment=", "Environment="),
        ("UnitFileState=masked", "UnitFileState="),
        ("UnitFileState=enabled-runtime", "UnitFileState=enabled-runtime"),
    ],
)
def test_systemctl_shows_values_as_recorded(run: Run, add_program: AddProgram, debian: str, line: str) -> None:
    add_program("systemctl", printing(debian))

    assert line in (PAYLOADS / "centos7" / "systemd-219-19.txt").read_text().splitlines()
    assert run("systemctl", "show", "demo") == (0, f"{line}\n", "")


def test_systemctl_removes_the_quoting_for_a_shell_from_variables(run: Run, add_program: AddProgram) -> None:
    add_program("systemctl", printing(r'Environment="A=\"\$x\" *" y=y "B=a\\b\nc"'))

    assert run("systemctl", "show", "demo")[1] == r'Environment=A="$x"\x20* y=y B=a\x5cb\x0ac' + "\n"


def test_journalctl_fails_only_if_a_search_has_no_match(run: Run, add_program: AddProgram) -> None:
    add_program("journalctl", printing("a\\n\n\nb\n"))
    assert run("journalctl", "-q", "-o", "cat") == (0, "a\\n\n\nb\n", "")

    add_program("journalctl", "")
    for options in ("-n 0", "--flush", "--until @1"):
        assert run("journalctl", "-q", *options.split()) == (0, "", "")

    add_program("journalctl", "echo denied >&2; exit 2")
    assert run("journalctl", "-q", "-o", "cat") == (2, "", "denied\n")


DOCKER = """
command=$1; shift
case $command in
(inspect)
    status=0
    for word; do
        case $word in
        (-*|'{{.Name}}'|container) ;;
        (gone) echo "Error: No such container: gone" >&2; status=1 ;;
        (*) echo "/$word" ;;
        esac
    done
    exit $status ;;
(load) echo 'Loaded image: a:1' ;;
(images)
    case "$*" in
    (*'t\\t'*) printf 't\\t1\\ta1\\tsha256:d\\ta:a1 <none>\\nt\\t2\\tb1\\t<none>\\tb:b1 <none>\\n' ;;
    (*) printf 'd\\t1\\ta1\\tsha256:d\\ta:<none> sha256:d\\nd\\t2\\tb1\\t<none>\\tb:<none> <none>\\n' ;;
    esac ;;
(info) printf 'Client:\\n Debug Mode: false\\n\\nServer:\\n Containers: 1\\n  Running: 1\\n Cgroup Driver: cgroupfs\\n'
    printf ' Swarm: inactive\\n runc version: x\\n Security Options:\\n  seccomp\\n Live Restore Enabled: false\\n' ;;
esac
"""


def test_docker_inspect_stops_at_the_first_missing_container(run: Run, add_program: AddProgram) -> None:
    add_program("docker", DOCKER)

    inspect = ["docker", "inspect", "--type", "container", "-f", "{{.Name}}"]
    assert run(*inspect, "a", "b") == (0, "/a\n/b\n", "")
    assert run(*inspect, "a", "gone", "b") == (1, "/a\n", "Error: No such container: gone\n")
    assert run(*inspect, "gone", "b") == (1, "\n", "Error: No such container: gone\n")
    assert run("docker", "inspect", "gone") == (1, "[]\n", "Error: No such image or container: gone\n")


def test_docker_prints_as_1_11_does(run: Run, add_program: AddProgram) -> None:
    add_program("docker", DOCKER)

    rows = run("docker", "images", "--digests", "--format", "{{.Repository}}:{{.Tag}} {{.Digest}}")[1]
    assert rows.splitlines() == ["a:a1 <none>", "a:<none> sha256:d", "b:b1 <none>"]
    assert run("docker", "images", "--format", "{{.ID}} {{.Containers}}")[:2] == (
        0,
        'Template parsing error: template: :1:2: executing "" at <.Containers>: can\'t evaluate field Containers in '
        "type *formatter.imageContext\n",
    )
    assert run("docker", "load", "-i", "x")[1] == ""
    assert run("docker", "info")[1] == "Containers: 1\n Running: 1\nCgroup Driver: cgroupfs\n"


def test_the_heading_of_a_docker_table_has_columns_whatever_the_template_has(run: Run, add_program: AddProgram) -> None:
    command = ["docker", "ps", "--format", 'table {{.ID}}|{{.RunningFor}}|{{.Label "a.b-c"}}']
    heading = "CONTAINER ID        CREATED             B C\n"

    add_program("docker", "")
    assert run(*command) == (0, heading, "")

    add_program("docker", 'for last; do :; done; echo "$last"')
    template = '{{.ID}}|{{index (split .RunningFor " ago") 0}}|{{.Label "a.b-c"}}\n'
    assert run(*command) == (0, heading + template, "")

    add_program("docker", "echo down >&2; exit 1")
    assert run(*command) == (1, "", "down\n")


def test_docker_aligns_a_table_of_images(run: Run, add_program: AddProgram) -> None:
    rows = printing("t\t1\t1\t<none>\tregistry.example/a/b\t1\nt\t2\t2\t<none>\tc\t2\n")
    add_program("docker", f"case $* in (*'t\\t{{{{.ID'*) {rows} ;; esac")

    assert run("docker", "images", "--format", r"table {{.Repository}}\t{{.ID}}")[1].splitlines() == [
        "REPOSITORY             IMAGE ID",
        "registry.example/a/b   1",
        "c                      2",
    ]


@pytest.mark.parametrize("command", ["images", "images -q a", "images --format table", "-H x ps -a"])
def test_docker_lists_without_a_template_reach_the_client(run: Run, add_program: AddProgram, command: str) -> None:
    add_program("docker", 'echo "$*"')

    assert run("docker", *command.split()) == (0, f"{command}\n", "")


def test_each_shim_runs_in_dash_and_names_its_source() -> None:
    shims = [*(PROFILES / "centos7" / "opt" / "centos7" / "bin").iterdir(), RECIPES / "docker-engine" / "docker-1.11"]
    for shim in shims:
        lines = shim.read_text().splitlines()
        assert lines[0] == "#!/bin/dash"
        assert lines[1].startswith("# ")
        subprocess.run(["dash", "-n", shim], check=True)


def test_sh_is_bash_unless_another_shell_is_given(tmp_path: Path) -> None:
    shell = tmp_path / "bash42"
    shell.write_bytes(b"\x7fELF42")

    assert Profile().files()["usr/bin/sh"].link == "bash"
    assert Profile(shell=shell).files()["usr/bin/sh"].data == b"\x7fELF42"
    assert Profile("debian").files() == {}
    assert Profile("debian", shell).files().keys() == {"usr/bin/sh"}


def test_a_profile_is_restored_from_labels(tmp_path: Path) -> None:
    for profile in (Profile(), Profile("debian"), Profile(shell=tmp_path / "bash42")):
        assert Profile.of(profile.labels) == profile
    assert Profile.of({}) == Profile("debian")  # a node of an early version of the lab


def test_an_unknown_profile_or_shell_is_refused_before_anything_is_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RUNBOOK_LAB_DIR", str(tmp_path / "lab"))
    script = tmp_path / "sh"
    script.write_text("#!/bin/sh\n")

    with pytest.raises(LabError, match="there is no profile centos6"):
        up(profile="centos6")
    with pytest.raises(LabError, match="cannot be read: No such file"):
        up(shell=tmp_path / "none")
    with pytest.raises(LabError, match="is not a Linux program"):
        up(shell=script)
    monkeypatch.setenv("RUNBOOK_LAB_PROFILE", "centos5")
    with pytest.raises(LabError, match="there is no profile centos5"):
        up()
    assert not (tmp_path / "lab").exists()
