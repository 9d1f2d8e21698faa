"""Troubles of Docker, of the registry and of MySQL."""

from tests.lab.troubles import apps
from tests.lab.troubles.hosts import registry_is_silent
from tests.lab.troubles.trouble import HOST, Choice, Trouble, fails, in_turn, keep, on, put_back, succeeds
from tests.soak.cluster import REGISTRY_PORT, Cluster

SETTINGS = "/etc/docker/daemon.json"
RESTART = "systemctl reset-failed docker.service docker.socket; systemctl restart docker"
MYSQL = "/opt/mysql"
ORPHAN = "mesos-11111111-2222-3333-4444-555555555555-S9.aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"
SIGNAL = "systemctl kill --kill-who=main -s {} docker"


def _deploy_from_the_registry(cluster: Cluster) -> None:
    apps.deploy_pinned(cluster, f"{cluster.addresses['node1']}:{REGISTRY_PORT}/{apps.IMAGE}")


TROUBLES = [
    Trouble(
        name="registry-not-trusted",
        source="distribution/distribution#1874",
        plant=in_turn(on(HOST, keep(SETTINGS), f"echo {{}} >{SETTINGS}", RESTART), _deploy_from_the_registry),
        is_there=apps.is_failing,
        undo=in_turn(apps.remove, on(HOST, put_back(SETTINGS, RESTART))),
        cause="docker.registry-untrusted",
        mentions=str(REGISTRY_PORT),
    ),
    Trouble(
        name="daemon-json-invalid",
        source="moby/moby#41268",
        plant=on(HOST, keep(SETTINGS), f"sed -i 's/]$/],/' {SETTINGS}", f"{RESTART} || true"),
        is_there=fails(HOST, "systemctl is-active docker"),
        undo=on(HOST, put_back(SETTINGS, RESTART)),
        cause="docker.settings-invalid",
        mentions=SETTINGS,
        after=Choice("the settings that Docker needs again", on(HOST, put_back(SETTINGS, RESTART))),
    ),
    Trouble(
        name="firewall-reload-removed-the-chains",
        source="moby/moby#16816",
        plant=on(HOST, "iptables -F; iptables -X; iptables -t nat -F PREROUTING; iptables -t nat -F DOCKER"),
        is_there=fails(HOST, "iptables -S DOCKER"),
        undo=on(HOST, f"iptables -S DOCKER || {{ {RESTART}; }}"),
        cause="docker.chains-gone",
        mentions="DOCKER",
        after=Choice("that the containers of the host may end", on(HOST, RESTART)),
    ),
    Trouble(
        name="docker-hangs",
        source="mantl/mantl#1490",
        plant=on(HOST, SIGNAL.format("STOP")),
        is_there=fails(HOST, "timeout 3 docker ps"),
        undo=on(HOST, SIGNAL.format("CONT")),
        cause="daemon.suspended",
        mentions="docker",
    ),
    Trouble(
        name="orphaned-container",
        source="d2iq-archive/marathon#3418",
        plant=on(HOST, f"docker run -d --name {ORPHAN} -e MESOS_TASK_ID=gone.1 {apps.IMAGE} sleep 3600"),
        is_there=succeeds(HOST, f"docker ps --no-trunc | grep {ORPHAN}"),
        undo=on(HOST, f"docker rm -f {ORPHAN}"),
        cause="app.orphan-container",
        mentions=ORPHAN,
        after=Choice("that nothing uses it", on(HOST, f"docker stop -t 1 {ORPHAN}")),
        daily=True,
    ),
    Trouble(
        name="registry-stopped",
        source="d2iq-archive/marathon#1083",
        plant=on("node1", "docker stop -t 1 registry"),
        is_there=registry_is_silent,
        undo=on("node1", "docker start registry"),
        cause="container.stopped",
        mentions="registry",
        subject="node1",
    ),
    Trouble(
        name="data-of-mysql-belongs-to-root",
        source="docker-library/mysql#219",
        plant=on("node1", f"chown -R root {MYSQL}"),
        is_there=succeeds("node1", f"find {MYSQL} -user root | grep ibdata1"),
        undo=on("node1", f"chown -R 999 {MYSQL}"),
        cause="mysql.data-denied",
        mentions=MYSQL,
        subject="/mysql",
    ),
]
