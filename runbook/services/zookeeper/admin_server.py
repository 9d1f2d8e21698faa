"""The admin server of ZooKeeper 3.5 and later, which by default takes port 8080, like Marathon.

Whichever of the two starts first gets the port; a member that does not get it only logs a warning. The server needs
Jetty, so an installation without that library has none.

Sources: AdminServerFactory, JettyAdminServer and QuorumPeer of 3.8.4.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote
from runbook.services.zookeeper.config import ZooCfg
from runbook.site import HostParameters, Site

ENABLED, PORT = "admin.enableServer", "admin.serverPort"

# Debian's zkServer.sh takes the libraries from CLASSPATH in the file `environment`.
_PROBE = r"""
for f in {home}/lib/jetty-server*.jar; do [ ! -e "$f" ] || echo jetty=yes; done
! grep -qs 'jetty.*server' {conf}/environment || echo jetty=yes
cat {conf}/zookeeper-env.sh {conf}/java.env {conf}/environment 2>/dev/null | sed 's/#.*//' |
  grep -oE 'zookeeper\.admin\.(enableServer|serverPort)=[[:alnum:]]+' | sed 's/^zookeeper\./admin=/'
"""


@dataclass(frozen=True)
class AdminServer:
    """The admin server on a host whose services need `ports`, which are given with their parameters."""

    home: str
    conf_dir: str
    ports: tuple[tuple[int, str], ...]

    @classmethod
    def of(cls, site: Site, host: HostParameters) -> AdminServer:
        """Return the admin server of a member."""
        ports = tuple((port, field) for field, port in site.listening(host).items())
        return cls(site.zookeeper.home, site.zookeeper.conf_dir, ports)

    def probe(self) -> str:
        """Return the sh text that prints what `settings` reads."""
        return _PROBE.format(home=quote(self.home), conf=quote(self.conf_dir))

    def settings(self, config: ZooCfg, state: str) -> Mapping[str, str]:
        """Return the setting that switches the server off if by default it would take the port of a service.

        Raises StepFailed if an administrator switched it on at such a port.
        """
        properties = dict(line.split("=", 1) for line in values(state, "admin"))
        given = properties | {key: value for key, value in config.values.items() if key in (ENABLED, PORT)}
        port = given.get(PORT, "8080")
        field = next((field for needed, field in self.ports if str(needed) == port), None)
        if "jetty" not in facts(state) or given.get(ENABLED) == "false" or field is None:
            return {}
        if given:
            raise StepFailed(
                f"the admin server of ZooKeeper is configured for port {port}, which is {field} on this host",
                f"set {ENABLED}=false, or {PORT} to a free port, in {self.conf_dir}/zoo.cfg",
            )
        return {ENABLED: "false"}
