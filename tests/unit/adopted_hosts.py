"""What the hosts of a site report to `adopt` after all chapters: the inverse of reading parameters from hosts."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from local_host import encoded

from runbook.operations.adopt.discovery import Access, Discovery, members
from runbook.operations.adopt.survey import DaemonSurvey, HostSurvey, daemon_steps
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.marathon.apps import App
from runbook.services.mesos.flags import MASTER, SLAVE, master_flags, slave_flags
from runbook.services.mysql.steps import mysql_app
from runbook.services.registry.steps import STORAGE
from runbook.services.syslog.steps import rules
from runbook.services.zookeeper.config import server_lines
from runbook.site import HostParameters, Site

STEPS = daemon_steps(Access().site(["198.51.100.11"]))
ACTIVE = "LoadState=loaded\nActiveState=active"


def discovery(site: Site, **changes: Mapping[str, str]) -> Discovery:
    """Return what `discover` finds. `changes`: texts to replace in the output of a host, by its name."""
    found = Discovery([survey(site, host, changes.get(host.name, {})) for host in site.hosts])
    found.announce(members(found.surveys), "zookeeper")
    return found


def survey(site: Site, host: HostParameters, changes: Mapping[str, str]) -> HostSurvey:
    def changed(text: str) -> str:
        for old, new in changes.items():
            text = text.replace(old, new)
        return text

    states = {MASTER: _master(site, host), SLAVE: _slave(site, host), "marathon": _marathon(site, host)}
    states["docker"] = ACTIVE if "docker" in host.roles else ""
    daemons = {name: DaemonSurvey.read(STEPS[name], changed(f"launch=read\n{state}")) for name, state in states.items()}
    containers = "".join(f"container={json.dumps(container)}\n" for container in _containers(site, host))
    config = encoded(f"version: 0.1\nstorage: {{filesystem: {{rootdirectory: {STORAGE}}}}}\n")
    containers += f"registry_config={site.registry.container} {config} /etc/docker/registry/config.yml\n"
    return HostSurvey(host.address, changed(_host(site, host)), daemons, changed(containers))


def _host(site: Site, host: HostParameters) -> str:
    zookeeper = site.zookeeper
    lines = [
        f"hostname={host.name}",
        "address=127.0.0.1",
        f"address={ip_of(host)}",
        "address=172.17.0.1",
        "bridge=172.17.0.1",
        f"package=mesos {site.mesos.version}",
        f"package=marathon {site.marathon.version}",
        f"docker_rpm={site.docker.package} 1.11.1-1.el7.centos",
        f"zk={site.mesos_zk}",
        f"rpm={'a' * 64} marathon {site.marathon.version} /var/lib/runbook/artifacts/{'a' * 64}/marathon.rpm",
        f"rules={encoded(rules(site))} {site.syslog.config}",
    ]
    if "zookeeper" in host.roles:
        settings = {
            "tickTime": zookeeper.tick_time,
            "initLimit": zookeeper.init_limit,
            "syncLimit": zookeeper.sync_limit,
            "dataDir": zookeeper.data_dir,
            "clientPort": zookeeper.client_port,
            "autopurge.purgeInterval": 24,
            **server_lines(site),
        }
        config = "".join(f"{key}={value}\n" for key, value in settings.items())
        lines += [
            f"home={zookeeper.home}",
            "pid=77",
            f"command=java -Dzookeeper.log.dir={zookeeper.log_dir} -cp {zookeeper.home}/bin/../x.jar QuorumPeerMain",
            f"conf={zookeeper.conf_dir}/zoo.cfg",
            f"cfg={encoded(config)}",
            f"pid_dir={zookeeper.pid_dir}",
            f"myid={host.myid}",
        ]
    return "\n".join([*lines, ""])


def _files(flags: Mapping[str, str | None], **variables: tuple[str, str]) -> str:
    """Return what the probe of flags prints. `variables`: file and value by name."""
    lines = [ACTIVE, *(f"given={name} {value}" for name, value in flags.items() if value is not None)]
    lines += [f"assigned={file} {name}" for name, (file, _) in variables.items()]
    lines += [f"variable={file} {name} {value}" for name, (file, value) in variables.items()]
    return "\n".join([*lines, "sourced=yes", ""])


def _master(site: Site, host: HostParameters) -> str:
    if "mesos_master" not in host.roles:
        return ""
    flags = master_flags(site, host)
    port, zk, logs = (flags.pop(name) for name in ("port", "zk", "log_dir"))
    own = "/etc/default/mesos-master"
    return _files(flags, LOGS=("/etc/default/mesos", logs), PORT=(own, port), ZK=(own, zk))


def _slave(site: Site, host: HostParameters) -> str:
    if "mesos_slave" not in host.roles:
        return ""
    own = "/etc/default/mesos-slave"
    flags = slave_flags(site, host, docker=True)
    return _files(flags, LOGS=("/etc/default/mesos", site.mesos.master.log_dir), MASTER=(own, site.mesos_zk))


def _marathon(site: Site, host: HostParameters) -> str:
    if "marathon" not in host.roles:
        return ""
    flags = {"master": site.mesos_zk, "zk": site.marathon_zk, "hostname": host.address}
    port, file = site.marathon.libprocess_port, "/etc/default/marathon"
    variables = {"LIBPROCESS_IP": (file, host.address)} | ({"LIBPROCESS_PORT": (file, str(port))} if port else {})
    http_port = None if site.marathon.http_port == 8080 else str(site.marathon.http_port)
    return _files({**flags, "http_port": http_port}, **variables)


def _containers(site: Site, host: HostParameters) -> list[dict[str, Any]]:
    registry, web = site.registry, site.registry_web
    containers = []
    if "registry" in host.roles:
        environment = [f"REGISTRY_STORAGE_DELETE_ENABLED={str(registry.delete_enabled).lower()}"]
        container = _container(registry.container, site.images["registry"].tag, registry.port, registry.container_port)
        container["Config"]["Env"] = environment
        containers.append(container | {"Mounts": [{"Destination": STORAGE, "Source": registry.data_dir}]})
    if "registry_web" in host.roles:
        container = _container(web.container, site.images["registry_web"].tag, web.port, web.container_port)
        container["Config"]["Env"] = ["REGISTRY_URL=x" if web.variables == "url" else "REGISTRY_HOST=x"]
        containers.append(container)
    return containers


def _container(name: str, image: str, port: int, inside: int) -> dict[str, Any]:
    bindings = {f"{inside}/tcp": [{"HostIp": "", "HostPort": str(port)}]}
    return {
        "Id": name,
        "Image": "sha256:0",
        "Name": f"/{name}",
        "Config": {"Image": image},
        "HostConfig": {"PortBindings": bindings, "RestartPolicy": {"Name": "always"}},
    }


def apps(site: Site) -> list[App]:
    """Return the apps as Marathon 1.1 returns them: with defaults, assigned ports, and state."""
    defined = [{"id": f"/{name}", **app} for name, app in site.apps.items()]
    defined += [{**mysql_app(site), "id": "/mysql"}] if "mysql" in site.images else []
    added = {
        **dict.fromkeys(("args", "user", "acceptedResourceRoles")),
        "backoffFactor": 1.15,
        "backoffSeconds": 1,
        "disk": 0,
        "env": {},
        "executor": "",
        "labels": {},
        "ports": [10003],
        "portDefinitions": [{"port": 10003, "protocol": "tcp", "labels": {}}],
        "tasksRunning": 1,
        "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 1},
        "uris": [],
        "version": "2016-05-31T06:16:45.254Z",
    }
    return [{**added, **app} for app in defined]
