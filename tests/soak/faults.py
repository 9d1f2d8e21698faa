"""Inject and heal faults on the nodes of the lab, and act as the somebody else who scales or pushes."""

import socket
import time

from .cluster import PORTS, Cluster
from .observations import Injection, Observations, Scaling
from .schedule import HOSTS, Fault, Push, Scale

_ZOOKEEPER = "/usr/hdp/2.4.0.0-169/zookeeper"


class Faults:
    """The faults on a cluster. Each is added to the observations."""

    def __init__(self, cluster: Cluster, seen: Observations) -> None:
        self._cluster, self._seen = cluster, seen
        self._active: list[tuple[Injection, str]] = []

    def inject(self, fault: Fault) -> None:
        begin, end = self._scripts(fault)
        injection = Injection(fault, time.time())
        self._seen.injections.append(injection)
        self._active.append((injection, end))
        self._cluster.run(fault.host, begin)

    def heal(self) -> None:
        """End all faults. The product may have replaced or started a daemon meanwhile."""
        while self._active:
            injection, end = self._active.pop()
            self._cluster.run(injection.fault.host, end)
            injection.end = time.time()

    def scale(self, scale: Scale) -> None:
        """Ask Marathon once. It refuses while the app is being deployed; a request without an answer may count."""
        path = f"/v2/apps/{scale.app}"
        for host in HOSTS:
            if answer := self._cluster.get(host, "marathon", path):
                scaling = Scaling(scale, answer["app"]["instances"], time.time())
                url = self._cluster.url(host, "marathon", path)
                response = self._cluster.request("PUT", url, {"instances": scale.instances})
                if response is None or response.status_code != 409:
                    self._seen.scalings.append(scaling)
                return

    def push(self, push: Push) -> None:
        """Push, unless a killed or refused rollout has left the registry stopped."""
        if self._cluster.registry.tags() is not None:
            self._cluster.registry.push(push.tag)

    def _scripts(self, fault: Fault) -> tuple[str, str]:
        """Return the scripts that begin and end a fault."""
        if fault.kind == "silent":
            rule = f"INPUT -s {self._own_address(fault.host)} -p tcp --dport {PORTS[fault.daemon]} -j DROP"
            return f"iptables -w -I {rule}", f"iptables -w -D {rule}"
        if fault.kind == "frozen":
            pid = self._cluster.processes(fault.host).daemons[fault.daemon]
            return f"kill -STOP {pid}", f"[ ! -d /proc/{pid} ] || kill -CONT {pid}"
        if fault.daemon == "zookeeper":
            script = f"{_ZOOKEEPER}/bin/zkServer.sh"
            return f"{script} stop", f"cd {_ZOOKEEPER}/logs && setsid {script} start"
        return f"systemctl stop {fault.daemon}", f"systemctl start {fault.daemon}"

    def _own_address(self, host: str) -> str:
        """Return the address from which this machine reaches a node."""
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.connect((self._cluster.addresses[host], PORTS["zookeeper"]))  # sends nothing
            return str(probe.getsockname()[0])
