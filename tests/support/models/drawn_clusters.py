"""Working clusters that others have set up, drawn from a seed: uneven hosts with unusual values."""

from dataclasses import dataclass, replace
from random import Random
from typing import Any

from runbook.hosts.facts.system import HelpText
from runbook.services.zookeeper.config import PROCESS
from tests.support.models.containers import with_containers
from tests.support.models.daemons import LATER, install_marathon, install_mesos, start, write_unit
from tests.support.models.host import ModelHost
from tests.support.models.mesos import MesosHost
from tests.support.models.system import networked

MESOS = "0.28.0-2.0.16.centos701406"
RESOURCES = (
    "cpus:2;mem:2048",
    "cpus(*):2;cpus(storage):1;mem(*):768;mem(storage):256",
    "cpus:0.5;disk:20000;ports:[31000-31999,40000-40100]",
    "ports(edge):[80-80,443-443];ports:[20000-21000]",
    "ports:[1025-32000]",
    "gpus:2;colours:{red,blue}",
    '[{"name":"cpus","type":"SCALAR","scalar":{"value":4}}]',
)
ATTRIBUTES = ("rack:r1", "zone:eu/west;rack:7", "levels:[1-3]", "weight:1.50", "os:CentOS 7")
USAGE = "".join(f"  --{name}=VALUE  \n" for name in ("gc_delay", "offer_timeout", "recovery_timeout", "roles"))


@dataclass
class DrawnCluster:
    """Each choice is the cluster's usual one, but a host makes its own one time in four."""

    seed: int

    def __post_init__(self) -> None:
        self._random = Random(self.seed)
        self._usual: dict[str, Any] = {}
        members = self._random.choice((1, 3, 3, 5))
        count = members + self._random.randint(0, 2)
        self.addresses = {f"node{number}": f"198.51.100.{10 + number}" for number in range(1, count + 1)}
        self._members = list(self.addresses.values())[:members]
        self._master_port = self._random.choice((None, "5050", "5150"))
        self.hosts = {name: self._host(name, address) for name, address in self.addresses.items()}

    def _draw(self, subject: str, *choices: Any) -> Any:
        own = self._random.choice(choices)
        usual = self._usual.setdefault(subject, own)
        return own if self._random.random() < 0.25 else usual

    def _url(self, path: str) -> str:
        members = self._members[self._draw("members in a URL", slice(None), slice(None, None, -1), slice(2))]
        return f"zk://{','.join(f'{member}:2181' for member in members)}{path}"

    def _host(self, name: str, address: str) -> ModelHost:
        model = networked(MesosHost(name, given=with_containers(images={}).given), address)
        model.given[HelpText] = USAGE
        model.install("docker-engine", self._draw("docker", "1.11.1-1.el7.centos", "1.11.2-1.el7.centos"))
        write_unit(model, "docker", "ExecStart=/usr/bin/dockerd", package="docker-engine")
        model.unit("docker", 7, fragment=model.units["docker"].fragment)
        model.run(7, "/usr/bin/dockerd", cgroups="1:name=systemd:/system.slice/docker.service\n")
        if (end := self._draw("/etc/mesos/zk", "\n", "\n", "", None)) is not None:
            model.write("/etc/mesos/zk", self._url("/mesos") + end)
        logs = self._draw("logs", {"LOGS": "/var/log/mesos"}, {"LOGS": "/data/logs/"}, {})
        slave = self._slave_flags(address)
        self._mesos(model, "mesos-slave", "master", slave, logs)
        model.register(f"slave-of-{name}", (slave["work_dir"] or "/tmp/mesos").rstrip("/"))
        if address in self._members:
            self._zookeeper(model, address)
            self._mesos(model, "mesos-master", "zk", self._master_flags(address), logs)
            self._marathon(model, address)
        self._age(model)
        return model

    def _identity(self, unit: str, address: str) -> dict[str, str | None]:
        return {name: address if self._draw(f"{unit} {name}", True, False) else None for name in ("ip", "hostname")}

    def _slave_flags(self, address: str) -> dict[str, str | None]:
        return self._identity("slave", address) | {
            "resources": self._draw("resources", None, *RESOURCES),
            "attributes": self._draw("attributes", None, *ATTRIBUTES),
            "work_dir": self._draw("slave's work_dir", None, "/tmp/slave", "/var/lib/mesos", "/data/mesos/"),
            "containerizers": self._draw("containerizers", None, "docker,mesos", "mesos,docker", "external,mesos"),
            "executor_registration_timeout": self._draw("timeout", None, "5mins", "90secs", "0.5hrs"),
            "port": self._draw("slave's port", None, "5051", "5151"),
            "gc_delay": self._draw("gc_delay", None, "2days", "36hrs"),
        }

    def _master_flags(self, address: str) -> dict[str, str | None]:
        return self._identity("master", address) | {
            "quorum": str(len(self._members) // 2 + 1),
            "port": self._master_port,
            "work_dir": self._draw("master's work_dir", "/var/lib/mesos", "/tmp/master", "/srv/registry-log"),
            "cluster": self._draw("cluster", None, "shop", "Shop (old)", "2016", "no"),
            "roles": self._draw("roles", None, "storage,edge"),
        }

    def _mesos(self, model: ModelHost, unit: str, url: str, flags: dict[str, Any], logs: dict[str, str]) -> None:
        flags = {name: value for name, value in flags.items() if value is not None}
        variables = {url.upper(): self._url("/mesos")}
        if self._draw(f"{unit} has variables", False, False, True):
            variables |= {f"MESOS_{name.upper()}": value for name, value in flags.items()}
            flags = {}
        install_mesos(model, unit, flags, variables, common=logs, version=MESOS)
        if "/etc/mesos/zk" in model.files and len(variables) == 1:
            model.write(f"/etc/default/{unit}", f"{url.upper()}=`cat /etc/mesos/zk`\n")
        if self._draw(f"unit of {unit}", False, True):
            command = f"ExecStart=/usr/bin/mesos-init-wrapper {unit.removeprefix('mesos-')}"
            write_unit(model, unit, command, "KillMode=process")
        start(model, unit)

    def _marathon(self, model: ModelHost, address: str) -> None:
        flags = {"master": self._url("/mesos"), "zk": self._url("/marathon")}
        more = {
            "hostname": self._identity("marathon", address)["hostname"],
            "http_port": self._draw("http_port", None, "8080"),
            "task_launch_timeout": self._draw("task_launch_timeout", None, "400000"),
        }
        variables = dict(self._draw("LIBPROCESS_PORT", {}, {}, {"LIBPROCESS_PORT": "9090"}))
        if self._draw("LIBPROCESS_IP", True, False):
            variables["LIBPROCESS_IP"] = address
        if "/etc/mesos/zk" not in model.files or self._draw("Marathon has URLs", True, False):
            start(install_marathon(model, flags | more, variables), "marathon")
            return
        url = model.files["/etc/mesos/zk"].text.strip()  # the start script derives both from that file
        flags = more | {"master": url, "zk": url.replace("/mesos", "/marathon")}
        words = [word for name, value in flags.items() if value for word in (f"--{name}", value)]
        start(install_marathon(model, more, variables), "marathon", words)

    def _zookeeper(self, model: ModelHost, address: str) -> None:
        home = self._draw("home", "/opt/zookeeper", "/usr/lib/zookeeper")
        data = self._draw("dataDir", "/var/lib/zookeeper", "/data/zk")
        if self.seed % 5 == 4:
            data = "/tmp/zookeeper"  # as in zoo_sample.cfg
        lines = [
            f"dataDir={data}",
            self._draw("clientPort", "clientPort=2181", "clientPort = 2181", "clientPort=2181\nclientPort=2181"),
            self._draw("tickTime", "tickTime=2000", "tickTime=2500", ""),
            self._draw("maxClientCnxns", "maxClientCnxns=0", "# no limit"),
        ]
        if len(self._members) > 1:
            lines += [self._draw("initLimit", "initLimit=10", "initLimit=5"), "syncLimit=2"]
            lines += [f"server.{number}={ip}:2888:3888" for number, ip in enumerate(self._members, start=1)]
            model.write(f"{data}/myid", f"{self._members.index(address) + 1}\n")
        config, pid_file = f"{home}/conf/zoo.cfg", f"{data}/zookeeper_server.pid"
        model.write(config, "\n".join(lines)).write(pid_file, "77").write(f"{home}/bin/zkServer.sh", "", mode=0o755)
        options = ("-Dzookeeper.log.dir=/var/log/zookeeper", "-cp", f"{home}/bin/../x.jar")
        model.run(77, "java", *options, PROCESS, config, environment={"ZOOPIDFILE": pid_file})

    def _age(self, model: ModelHost) -> None:
        """Leave the traces of years: other modes and owners, files that were saved again, units that are disabled."""
        traces = ({"mode": 0o664}, {"mode": 0o600}, {"owner": "deploy", "uid": 1000}, {"modified": LATER})
        for path, file in model.files.items():
            is_setting = path.startswith(("/etc/m", "/etc/default")) or path.endswith(("zoo.cfg", "myid"))
            if is_setting and self._random.random() < 0.15:
                model.files[path] = replace(file, **self._random.choice(traces))
        for name, unit in model.units.items():
            if self._random.random() < 0.1:
                model.units[name] = replace(unit, enablement="disabled")
