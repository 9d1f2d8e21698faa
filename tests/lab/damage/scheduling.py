"""Apps, the maintenance schedule and Marathon's znodes, judged by plain requests."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kazoo.client import KazooClient

from tests.soak.cluster import PORTS, Cluster
from tests.soak.schedule import HOSTS
from tests.support.lab.asking import PATIENCE, wait_for

from .files import DIRECTORIES
from .target import HOME, Target

BACK, FRONT, FILES = "/damage-back", "/damage-front", "/damage-files"
FIELDS = ("cmd", "env", "user", "instances", "container", "constraints", "dependencies", "tasksRunning")
SCHEDULE = "/master/maintenance/schedule"


def _send(cluster: Cluster, daemon: str, method: str, path: str, body: object = None) -> Any:
    """Repeat a request until the leader answers, and return the answer."""

    def attempt() -> list[Any]:
        leader = next((host for host in reversed(HOSTS) if cluster.leads(host, daemon)), None)
        answer = cluster.request(method, cluster.url(leader, daemon, path), body) if leader else None
        return [answer] if answer is not None and answer.status_code != 503 else []

    [answer] = wait_for(attempt)
    assert answer.ok or (method, answer.status_code) == ("DELETE", 404), answer.text
    return answer


class Apps(Target):
    """Two apps that run, one after the other, and the suspended owner of the data directories."""

    def fill(self) -> None:
        common = {"cmd": "sleep 86400", "cpus": 0.01, "mem": 16, "instances": 1, "env": {"RELEASE": "saved"}}
        volumes = [{"containerPath": path, "hostPath": path, "mode": "RW"} for path in DIRECTORIES]
        container = {"type": "DOCKER", "docker": {"image": "lab/userland:1"}, "volumes": volumes}
        home = [["hostname", "CLUSTER", self.cluster.addresses[HOME]]]
        self.put(BACK, **common, ports=[10901])
        self.put(FRONT, **common, ports=[10902], dependencies=[BACK])
        self.put(FILES, **common | {"instances": 0, "mem": 32}, ports=[10903], container=container, constraints=home)

    def remove(self) -> None:
        for name in (FRONT, BACK, FILES):
            self.delete(name)

    def read(self) -> dict[str, Any]:
        own = {name: app for name, app in self.all().items() if name in (BACK, FRONT, FILES)}
        return {name: {field: app.get(field) for field in FIELDS} for name, app in own.items()}

    def all(self) -> dict[str, Any]:
        return {app["id"]: app for app in _send(self.cluster, "marathon", "GET", "/v2/apps").json()["apps"]}

    def put(self, name: str, **fields: object) -> None:
        _send(self.cluster, "marathon", "PUT", f"/v2/apps{name}?force=true", fields)
        self._wait(name)

    def delete(self, name: str) -> None:
        _send(self.cluster, "marathon", "DELETE", f"/v2/apps{name}?force=true")
        self._wait(name)

    def deploy_another_release(self) -> None:
        for name in (BACK, FRONT):
            self.put(name, env={"RELEASE": "later"})

    def add_a_field(self) -> None:
        """No update can remove `user`, so the app must be deleted and created."""
        self.put(FRONT, user="root")

    def add_a_field_and_jam_a_deployment(self) -> None:
        self.add_a_field()
        _send(self.cluster, "marathon", "PUT", f"/v2/apps{BACK}", {"constraints": [["hostname", "CLUSTER", "nowhere"]]})

    def cancel_deployments(self) -> None:
        for deployment in self.all()[BACK]["deployments"]:
            _send(self.cluster, "marathon", "DELETE", f"/v2/deployments/{deployment['id']}?force=true")

    def has_one_app_back(self) -> bool:
        apps = self.all()
        return [apps[name]["env"]["RELEASE"] for name in (BACK, FRONT)] == ["saved", "later"]

    def has_deleted_the_app(self) -> bool:
        return FRONT not in self.all()

    def _wait(self, name: str) -> None:
        wait_for(lambda: f'"{name}"' not in _send(self.cluster, "marathon", "GET", "/v2/deployments").text)


class Schedule(Target):
    """A window for a machine that is not in the cluster. The lab's masters have no quotas."""

    START = 4 * 10**18

    def fill(self) -> None:
        self._set(self.START)

    def remove(self) -> None:
        self._set()

    def read(self) -> dict[str, Any]:
        return dict(_send(self.cluster, "mesos-master", "GET", SCHEDULE).json())

    def move_the_window(self) -> None:
        self._set(self.START + 10**15)

    def has_the_window_back(self) -> bool:
        return str(self.START) in str(self.read())

    def _set(self, *starts: int) -> None:
        machines = [{"hostname": "spare"}]
        windows = [{"machine_ids": machines, "unavailability": {"start": {"nanoseconds": start}}} for start in starts]
        _send(self.cluster, "mesos-master", "POST", SCHEDULE, {"windows": windows})


class Znodes(Target):
    """The state of a stopped Marathon, with further znodes, so that a restore needs several requests."""

    STATE, MORE, COUNT = "/marathon/state", "/marathon/damage", 1500
    BLOCK = "/etc/systemd/system/marathon.service.d/runbook-restoring.conf"

    def __init__(self, cluster: Cluster, client: KazooClient) -> None:
        super().__init__(cluster)
        self._client = client
        self._own = self._children(self.STATE)

    @classmethod
    @contextmanager
    def of_stopped_marathon(cls, cluster: Cluster, hosts: tuple[str, ...] = HOSTS) -> Iterator[Znodes]:
        """Stop Marathon on these hosts for the `with` block."""
        client = KazooClient(f"{cluster.addresses[hosts[-1]]}:{PORTS['zookeeper']}", timeout=40)
        client.start(PATIENCE)
        try:
            for host in sorted(hosts, key=lambda host: cluster.leads(host, "marathon")):
                cluster.run(host, "systemctl stop marathon")
            yield cls(cluster, client)
        finally:
            client.stop()
            client.close()
            for host in hosts:
                cluster.run(host, f"rm -f {cls.BLOCK}; systemctl daemon-reload; systemctl start marathon")

    def fill(self) -> None:
        more = {f"{self.MORE}/{number}": b"saved" for number in range(self.COUNT)}
        for path in (self.STATE, self.MORE):
            self._client.ensure_path(path)
        for request in [self._client.create_async(*znode) for znode in (self._own | more).items()]:
            request.get()

    def remove(self) -> None:
        self.remove_further_znodes()
        self._client.delete("/marathon", recursive=True)

    def remove_further_znodes(self) -> None:
        for request in [self._client.delete_async(path) for path in self._children(self.MORE)]:
            request.get()
        self._client.delete(self.MORE, recursive=True)

    def read(self) -> dict[str, Any]:
        znodes = self._children("/marathon") | self._children(self.STATE) | self._children(self.MORE)
        return {path: data for path, data in znodes.items() if path != "/marathon/leader"}

    def change_and_add_znodes(self) -> None:
        self._client.delete(next(path for path in self._own if "/task:" in path))
        self._client.create(f"{self.STATE}/app:later", b"{}")
        self._client.set(self.MORE, b"later")

    def fill_with_garbage(self) -> None:
        for path in self._own:
            self._client.set(path, b"\xff\x00\xfe")

    def is_blocked(self) -> bool:
        return any(self.exists(self.BLOCK, host) for host in HOSTS)

    def is_deleting(self) -> bool:
        return self._is_partial(b"later")

    def is_writing(self) -> bool:
        return self._is_partial(b"")

    def _is_partial(self, data: bytes) -> bool:
        stat = self._client.exists(self.MORE)
        return stat is not None and stat.dataLength == len(data) and stat.numChildren < self.COUNT

    def _children(self, path: str) -> dict[str, bytes]:
        self._client.sync("/")
        names = self._client.get_children(path) if self._client.exists(path) else []
        requests = {f"{path}/{name}": self._client.get_async(f"{path}/{name}") for name in names}
        return {child: request.get()[0] for child, request in requests.items()}
