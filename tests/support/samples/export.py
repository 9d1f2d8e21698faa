"""Definitions for the tests of the export. Together they have every field that the readers know."""

from typing import Any

Json = dict[str, Any]

PASSWORD = "hunter2-Zq8"
"""The value of every literal secret."""


def docker(id: str, image: str = "nginx:1.27", **fields: Any) -> Json:
    """Return a Docker app in the format of 1.1, with one port."""
    settings = {"image": image, "network": "BRIDGE", "portMappings": [{"containerPort": 80}]}
    return {"id": id, "container": {"type": "DOCKER", "docker": settings}, **fields}


def _options(*texts: str) -> list[Json]:
    return [dict(zip(("key", "value"), text.split(" ", 1), strict=True)) for text in texts]


PLAIN = {
    "id": "/1st.plain",
    "cmd": f'echo $$ $(date) "$HOST:$PORT0" && run --password {PASSWORD} --port $PORT_ADMIN\nexit 1',
    "cpus": 0.0001,
    "mem": 0.5,
    "disk": 10,
    "instances": 3,
    "user": "1000",
    "executor": "",
    "storeUrls": [],
    "ports": [7000, 0],
    "portDefinitions": [{"port": 7000, "protocol": "udp,tcp"}, {"port": 0, "name": "admin", "labels": {"a": "b"}}],
    "requirePorts": True,
    "uris": ["https://files.example.org/a.tar.gz", f"https://me:{PASSWORD}@files.example.org/b.zip", "file:///x"],
    "fetch": [
        {"uri": "https://files.example.org/a.tar.gz", "extract": True, "cache": True},
        {"uri": "https://files.example.org/run", "executable": True, "destPath": "bin/run"},
    ],
    "constraints": [["hostname", "UNIQUE"], ["rack", "GROUP_BY", "3"], ["rack", "MAX_PER", "2"], ["zone", "CLUSTER"]],
    "healthChecks": [
        {"protocol": "COMMAND", "command": {"value": f"check --token={PASSWORD} $(hostname)"}},
        {"protocol": "TCP", "portIndex": 1},
    ],
    "acceptedResourceRoles": ["*"],
    "backoffSeconds": 5,
    "backoffFactor": 1.15,
    "maxLaunchDelaySeconds": 3600,
    "env": {"ON": "on", "EMPTY": "", "1X": "y", "DOLLAR": "$(HOST) $$ ${X} $", "DB": "db.marathon.mesos"},
}
WEB = {
    "id": "web",
    "args": ["--password", PASSWORD, "-v", ""],
    "instances": 4,
    "gpus": 1,
    "tty": True,
    "user": "nobody",
    "dependencies": ["db", "/1st.plain"],
    "container": {
        "type": "DOCKER",
        "docker": {
            "image": "old.example.org:5000/shop/web:2",
            "network": "BRIDGE",
            "privileged": True,
            "forcePullImage": True,
            "portMappings": [
                {"containerPort": 80, "hostPort": 0, "servicePort": 10_000, "name": "a-very-long-name-of-a-port"},
                {"containerPort": 80, "hostPort": 8080, "servicePort": 10_001},
                {"containerPort": 0, "protocol": "udp", "labels": {"VIP_0": "/front:53", "VIP_1": "192.0.2.1:54"}},
            ],
            "parameters": _options(
                *(f"env API_TOKEN={PASSWORD}", "hostname web", "cap-add NET_ADMIN", "add-host db.local:192.0.2.9"),
                *("ulimit nofile=1024:2048", "log-driver syslog", "log-opt tag=web", "pid host", "user 10:20"),
                *("volume /srv/static:/static:ro", "workdir /app", "shm-size 1g", "sysctl net.core.somaxconn=99"),
                *("dns 192.0.2.53", "link db:db", "read-only true"),
            ),
        },
        "volumes": [{"containerPath": "/etc/web.yml", "hostPath": "./web.yml", "mode": "RO"}],
    },
    "labels": {
        "HAPROXY_GROUP": "external",
        "HAPROXY_0_VHOST": "Shop.example.org, *.example.org",
        "HAPROXY_0_PATH": "/shop",
        "HAPROXY_1_PORT": "443",
        "HAPROXY_0_AUTH": f"realm:me:{PASSWORD}",
        "traefik.frontend.rule": "Host:t.example.org",
        "owner / team": "a $b",
    },
    "healthChecks": [{"protocol": "MESOS_HTTPS", "path": "health", "delaySeconds": 5, "ignoreHttp1xx": False}],
    "readinessChecks": [{"name": "r", "portName": "a-very-long-name-of-a-port", "httpStatusCodesForReady": [200]}],
    "upgradeStrategy": {"minimumHealthCapacity": 0.85, "maximumOverCapacity": 0.15},
    "constraints": [["hostname", "UNLIKE", "a|b"], ["@zone", "IS", "z1"], ["hostname", "LIKE", "node[12]"]],
    "taskKillGracePeriodSeconds": 20,
}
DATABASE = {
    "id": "db",
    "role": "shop",
    "container": {
        "type": "MESOS",
        "docker": {"image": "postgres:16", "pullConfig": {"secret": "login"}},
        "portMappings": [{"containerPort": 5432, "networkNames": ["dcos"]}],
        "volumes": [
            {"containerPath": "data", "mode": "RW", "persistent": {"type": "root", "size": 100}},
            {"containerPath": "/var/lib/postgresql", "hostPath": "data", "mode": "RW"},
            {"containerPath": "/backup", "external": {"name": "Backup_1", "provider": "dvdi", "options": {"a": "b"}}},
            {"containerPath": "/logs", "hostPath": "/var/log/db", "mode": "RW"},
            {"containerPath": "key.pem", "secret": "key"},
        ],
    },
    "networks": [{"mode": "container", "name": "dcos"}],
    "secrets": {"key": {"source": "/shop/key"}},
    "env": {"POSTGRES_PASSWORD": PASSWORD, "KEY": {"secret": "key"}, "URL": f"postgres://me:{PASSWORD}@db/x"},
    "healthChecks": [{"protocol": "TCP", "maxConsecutiveFailures": 0}],
    "resourceLimits": {"cpus": 2, "mem": "unlimited"},
    "residency": {"taskLostBehavior": "WAIT_FOREVER"},
    "unreachableStrategy": "disabled",
    "killSelection": "OLDEST_FIRST",
    "version": "2020-01-01T00:00:00.000Z",
    "tasks": [{"host": "192.0.2.7", "ports": [31_000]}],
}
POD = {
    "id": "/queue",
    "scaling": {"kind": "fixed", "instances": 1},
    "environment": {"A": "b"},
    "labels": {"team": "q"},
    "networks": [{"mode": "container/bridge"}],
    "volumes": [{"name": "tmp"}, {"name": "etc", "host": "/etc/q"}, {"name": "d", "persistent": {"size": 5}}],
    "scheduling": {
        "backoff": {"backoff": 1},
        "upgrade": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
        "placement": {"constraints": [{"fieldName": "hostname", "operator": "UNIQUE"}]},
    },
    "executorResources": {"cpus": 0.1},
    "containers": [
        {
            "name": "broker",
            "image": {"kind": "DOCKER", "id": "rabbitmq:3", "forcePull": True},
            "resources": {"cpus": 0.5, "mem": 64},
            "endpoints": [{"name": "amqp", "containerPort": 5672, "hostPort": 5672, "protocol": ["tcp"]}],
            "healthCheck": {"tcp": {"endpoint": "amqp"}, "intervalSeconds": 5},
            "volumeMounts": [{"name": "d", "mountPath": "/data"}, {"name": "tmp", "mountPath": "tmp"}],
            "lifecycle": {"killGracePeriodSeconds": 2.5},
        },
        {
            "name": "worker",
            "exec": {"command": {"argv": ["work", "--secret", PASSWORD]}},
            "environment": {"A": "c"},
            "endpoints": [{"name": "http", "containerPort": 0}],
            "healthCheck": {"http": {"endpoint": "http", "path": "/up"}},
            "artifacts": [{"uri": "https://files.example.org/work.tgz"}],
            "volumeMounts": [{"name": "etc", "mountPath": "/etc/q", "readOnly": True}],
        },
    ],
}
SAMPLES = [
    PLAIN,
    {"id": "/shop", "dependencies": ["/queue"], "apps": [WEB, DATABASE]},
    POD,
    docker("/" + "long-" * 20 + "name", instances=0),
]
IDS = ["/1st.plain", SAMPLES[-1]["id"], "/queue", "/shop/db", "/shop/web"]
