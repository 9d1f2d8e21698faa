"""The admin server of ZooKeeper 3.5 and later, which by default takes port 8080, like Marathon.

Whichever of the two starts first gets the port; a member that does not get it only logs a warning. The server needs
Jetty, so an installation without that library has none.

Sources: AdminServerFactory, JettyAdminServer and QuorumPeer of 3.8.4.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileText, text_of
from runbook.services.zookeeper.config import ZooCfg
from runbook.services.zookeeper.member import entries
from runbook.site import HostParameters, Site

ENABLED, PORT = "admin.enableServer", "admin.serverPort"

_PROPERTY = re.compile(r"zookeeper\.(admin\.(?:enableServer|serverPort))=([A-Za-z0-9]+)")


@dataclass(frozen=True)
class AdminServer:
    """The admin server on one host. `ports`: each port that a service there needs, with the name of its parameter."""

    home: str
    conf_dir: str
    ports: tuple[tuple[int, str], ...]

    @classmethod
    def of(cls, site: Site, host: HostParameters) -> AdminServer:
        ports = tuple((port, field) for field, port in site.listening(host).items())
        return cls(site.zookeeper.home, site.zookeeper.conf_dir, ports)

    def settings(self, config: ZooCfg, host: HostFacts) -> Mapping[str, str]:
        """Return `admin.enableServer=false` if the server would by default take a port of this host's services; else
        {}.

        Raises StepFailed if an administrator switched it on at such a port.
        """
        given = self._read_java_properties(host) | {
            key: value for key, value in config.values.items() if key in (ENABLED, PORT)
        }
        port = given.get(PORT, "8080")
        port_parameter = next((port_parameter for needed, port_parameter in self.ports if str(needed) == port), None)
        if given.get(ENABLED) == "false" or port_parameter is None or not self._has_jetty(host):
            return {}
        if given:
            raise StepFailed(
                f"the admin server of ZooKeeper is configured for port {port}, which this host needs "
                f"for {port_parameter}",
                f"set {ENABLED}=false, or {PORT} to a free port, in {self.conf_dir}/zoo.cfg",
            )
        return {ENABLED: "false"}

    @property
    def needed_facts(self) -> list[FileText]:
        """The files that may set Java properties."""
        return [FileText(f"{self.conf_dir}/{name}") for name in ("zookeeper-env.sh", "java.env", "environment")]

    def _read_java_properties(self, host: HostFacts) -> dict[str, str]:
        text = "\n".join(file.text for file in host.existing(self.needed_facts) if file.kind == "file")
        return dict(_PROPERTY.findall(re.sub("#.*", "", text)))

    def _has_jetty(self, host: HostFacts) -> bool:
        """Return whether Jetty is installed: in `lib`, or (Debian) in the CLASSPATH of the file `environment`."""
        if re.search("jetty.*server", text_of(host, f"{self.conf_dir}/environment") or ""):
            return True
        return bool(entries(host, f"{self.home}/lib", "jetty-server*.jar"))
