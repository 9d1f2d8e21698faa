"""Start one command, and print as JSON where it listens. test_listening.py runs this in namespaces of its own.

The network namespace has loopback and one more interface, and no way out. So each socket in it belongs to the command
or to a process that it started, however detached. All of them end with this process, the first of its PID namespace.
"""

import json
import os
import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import urlsplit

import requests

from rehearsal.waiting import until
from tests.support.doubles.http_server import Loopback, answer
from tests.support.paths import CHECKOUT
from tests.support.running.console_server import site
from tests.support.running.fleet_commands import PATIENCE, RUNBOOK, Command, tls_options
from tests.support.samples.fleet_sites import working_directory

OWN = "192.0.2.1"
"""The address of the second interface."""
NETWORK = f"""
ip link set lo up
ip link add second type dummy 2>/dev/null || ip link add second type veth peer name third
ip address add {OWN}/24 dev second
ip link set second up
"""
"""Not every kernel has dummy interfaces. Both ends of the substitute stay in the namespace."""
UNSHARE = ("unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")


def sockets() -> set[str]:
    """Return the listening TCP and UDP sockets of the namespace, each as `tcp HOST:PORT` or `udp HOST:PORT`."""
    lines = subprocess.run(["ss", "-Hltun"], capture_output=True, text=True, check=True).stdout.splitlines()
    return {f"{words[0]} {words[4]}" for words in map(str.split, lines)}


def start(*words: object, program: str = RUNBOOK) -> Command:
    number = len(list(Path().glob("*.out")))
    files = Path(f"{number}.out"), Path(f"{number}.err")
    with files[0].open("w") as stdout, files[1].open("w") as stderr:
        process = subprocess.Popen([program, *map(str, words)], stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)
    return Command(process, files)


def has_tls(address: str) -> bool:
    """Return whether a port of this namespace completes a handshake with the certificate of `tls_options`."""
    context = ssl.create_default_context(cafile="tls/ca.pem")
    context.check_hostname = False
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain("tls/cert.pem", "tls/key.pem")
    try:
        with socket.create_connection((OWN, int(address.rpartition(":")[2])), 20) as plain, context.wrap_socket(plain):
            return True
    except OSError:
        return False


def start_kernel(url: str) -> None:
    """Start a kernel in JupyterLab, and wait for its first message."""
    import websocket  # jupyter_server requires it

    address, query = urlsplit(url).netloc, urlsplit(url).query
    kernel = requests.post(f"http://{address}/api/kernels?{query}", timeout=PATIENCE).json()["id"]
    with closing(
        websocket.create_connection(f"ws://{address}/api/kernels/{kernel}/channels?{query}", PATIENCE)
    ) as link:
        link.recv()


def scheduler_for(address: str, tls: list[object]) -> None:
    """Start the scheduler that a worker looks for at `address`."""
    start("fleet", "scheduler", address, *tls).printed("listening at")


def observe(words: list[str], stack: ExitStack) -> dict[str, object]:
    """Start a command, wait until it serves and any kernel runs, and return its sockets and output."""
    tls, options = tls_options(Path("tls")), []
    if any(word.startswith("tls:") for word in words):
        options = tls
    if words[0] in ("board", "console"):
        ping = answer(200, {"repositories": []}, **{"Docker-Distribution-Api-Version": "registry/2.0"})
        registry = stack.enter_context(Loopback(lambda request: [ping]))
        Path("site.yml").write_text(site(registry.port))
        Path("notebooks").symlink_to(CHECKOUT / "notebooks")
        Path("outputs").mkdir()
        options = ["site.yml"]
    elif words[:2] == ["fleet", "worker"]:
        scheduler_for(words[2], tls)
    elif words[:2] != ["fleet", "scheduler"]:
        working_directory(Path(), a="")
        Path("sites/a.order").write_text("wait")
        options = ["sites/a.yml", *(["--no-browser"] if words == ["open"] else [])]

    before = sockets()
    command = start(*words, *options)
    match words:
        case ["fleet", "scheduler" | "worker", *_]:
            command.printed("(listening|has joined) at .*\n")
        case ["open"]:
            start_kernel(command.printed(r"(http://\S+)\n"))
        case ["board" | "console"]:
            url = command.printed(r"(http://\S+)\n")
            until(lambda: sockets() - before, seconds=PATIENCE)
            requests.Session().get(url, timeout=PATIENCE).raise_for_status()  # ends when the notebook has run
        case _:
            until(lambda: Path("sites/a.waiting").exists() or command.process.poll() is not None, seconds=PATIENCE)
    assert command.process.poll() is None, command.stdout + command.stderr
    listening = sorted(sockets() - before)
    exposed = [address for address in listening if not address.startswith(("tcp 127.0.0.1:", "tcp [::1]:"))]
    return {"sockets": listening, "unprotected": [*filter(lambda a: not has_tls(a), exposed)], "output": command.stdout}


def offer_work(words: list[str]) -> dict[str, object]:
    """Start `dask worker`, and offer it a site. Return its sockets, whether it ran the site, and the fleet's output."""
    working_directory(Path(), a="")
    tls = tls_options(Path("tls"))
    scheduler_for(words[2], tls)
    before = sockets()
    start(*words[1:], "--tls-ca-file", *tls[1:], program=str(Path(RUNBOOK).with_name("dask"))).printed("Registered to")
    listening = sorted(sockets() - before)
    command = start("fleet", "apply", "sites", "--scheduler", words[2], "--store", "store", "--worker-timeout", 1, *tls)
    command.process.wait(PATIENCE)
    return {"sockets": listening, "ran": Path("sites/a.applied").exists(), "output": command.stdout + command.stderr}


if __name__ == "__main__":
    assert os.getpid() == 1, "run this only in namespaces of its own"
    subprocess.run(["sh", "-ec", NETWORK], check=True)
    arguments = sys.argv[1:]
    print(json.dumps(offer_work(arguments) if arguments[0] == "dask" else observe(arguments, ExitStack())), flush=True)
    os._exit(0)  # the threads of the registry's double would delay the exit
