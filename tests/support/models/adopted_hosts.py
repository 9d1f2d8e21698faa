"""What the hosts of a site report to `adopt` after all chapters: the inverse of reading parameters from hosts."""

from collections.abc import Callable, Mapping
from typing import Any

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.container_files import ContainerFile
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.packages import PackageVersion, RpmFile
from runbook.hosts.facts.system import HelpText
from runbook.operations.adopt.discovery import Access, Discovery, members
from runbook.operations.adopt.survey import HostSurvey, daemon_steps
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.marathon.definitions import App
from runbook.services.mesos.flags import MASTER, SLAVE, master_flags, slave_flags
from runbook.services.mysql.steps import mysql_app
from runbook.services.registry.location import CONFIG, STORAGE
from runbook.services.syslog.steps import rules
from runbook.services.zookeeper.config import PROCESS, server_lines
from runbook.site import HostParameters, Site
from tests.support.models.containers import with_containers
from tests.support.models.daemons import install_marathon, install_mesos, start
from tests.support.models.host import ModelHost
from tests.support.models.system import networked

PRELIMINARY = Access().site(["198.51.100.11"])
STEPS = daemon_steps(PRELIMINARY)
USAGE = "  --gc_delay=VALUE  \n  --offer_timeout=VALUE  \n"
"""A part of what Mesos prints for `--help`."""
Edit = Callable[[ModelHost], object]


def discovery(site: Site, **changes: Edit) -> Discovery:
    """Return what `discover` finds. `changes`: what to do to a host before its daemons start, by its name."""
    found = Discovery([survey(site, host, changes.get(host.name)) for host in site.hosts])
    found.announce(members(found.surveys), "zookeeper")
    return found


def replacing(texts: Mapping[str, str]) -> Edit:
    """Return the edit that replaces texts in all files of a host."""

    def edit(model: ModelHost) -> None:
        for path, file in list(model.files.items()):
            for old, new in texts.items():
                if old.encode() in (file.content or b""):
                    model.write(path, model.files[path].text.replace(old, new), mode=file.mode)

    return edit


def survey(site: Site, host: HostParameters, edit: Edit | None = None) -> HostSurvey:
    return HostSurvey.read(PRELIMINARY, host.address, model_of(site, host, edit).facts())


def model_of(site: Site, host: HostParameters, edit: Edit | None = None) -> ModelHost:
    model = networked(with_containers(*_containers(site, host), images={}), ip_of(host))
    model.name = host.name
    model.install("mesos", site.mesos.version).install("marathon", site.marathon.version)
    model.install(site.docker.package, "1.11.1-1.el7.centos")
    model.write("/etc/mesos/zk", f"{site.mesos_zk}\n").write(site.syslog.config, rules(site))
    model.write(f"/var/lib/runbook/artifacts/{'a' * 64}/marathon.rpm", "")
    model.given |= {FileDigest: "a" * 64, RpmFile: PackageVersion("marathon", site.marathon.version)}
    model.given[HelpText] = USAGE
    model.given[ContainerFile(site.registry_web.container, CONFIG)] = Unknown("no such file")
    if "docker" in host.roles:
        model.unit("docker", 7).run(7, "/usr/bin/dockerd")
    installers = {"zookeeper": _zookeeper, "mesos_master": _master, "mesos_slave": _slave, "marathon": _marathon}
    for role in installers.keys() & host.roles:
        installers[role](model, site, host)
    if edit is not None:
        edit(model)
    for unit in model.units.keys() & {MASTER, SLAVE, "marathon"}:
        start(model, unit)
    return model


def _zookeeper(model: ModelHost, site: Site, host: HostParameters) -> None:
    zookeeper = site.zookeeper
    settings = {
        "tickTime": zookeeper.tick_time,
        "initLimit": zookeeper.init_limit,
        "syncLimit": zookeeper.sync_limit,
        "dataDir": zookeeper.data_dir,
        "clientPort": zookeeper.client_port,
        **site.declared(host, "zookeeper"),
        **server_lines(site),
    }
    config = f"{zookeeper.conf_dir}/zoo.cfg"
    model.write(config, "".join(f"{key}={value}\n" for key, value in settings.items()))
    model.write(f"{zookeeper.home}/bin/zkServer.sh", "", mode=0o755)
    model.write(f"{zookeeper.pid_dir}/zookeeper_server.pid", "77").write(f"{zookeeper.data_dir}/myid", f"{host.myid}\n")
    options = (f"-Dzookeeper.log.dir={zookeeper.log_dir}", "-cp", f"{zookeeper.home}/bin/../x.jar")
    model.run(
        77, "java", *options, PROCESS, config, environment={"ZOOPIDFILE": f"{zookeeper.pid_dir}/zookeeper_server.pid"}
    )


def _master(model: ModelHost, site: Site, host: HostParameters) -> None:
    flags = master_flags(site, host)
    port, zk, logs = (flags.pop(name) for name in ("port", "zk", "log_dir"))
    install_mesos(model, MASTER, flags, {"PORT": port, "ZK": zk}, common={"LOGS": logs}, version=site.mesos.version)


def _slave(model: ModelHost, site: Site, host: HostParameters) -> None:
    flags, common = slave_flags(site, host, docker=True), {"LOGS": site.mesos.master.log_dir}
    install_mesos(model, SLAVE, flags, {"MASTER": site.mesos_zk}, common=common, version=site.mesos.version)


def _marathon(model: ModelHost, site: Site, host: HostParameters) -> None:
    flags = {"master": site.mesos_zk, "zk": site.marathon_zk, "hostname": host.address}
    port = site.marathon.libprocess_port
    variables = {"LIBPROCESS_IP": host.address} | ({"LIBPROCESS_PORT": str(port)} if port else {})
    http_port = None if site.marathon.http_port == 8080 else str(site.marathon.http_port)
    install_marathon(model, {**flags, "http_port": http_port}, variables, version=site.marathon.version)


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
        "State": {"Running": True},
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
