"""The `ssh -L` command with which a person reaches a service that only SSH leads to."""

import shlex

from runbook.site import GatewayParameters, HostParameters, SshParameters

PRIVILEGED = 1024
"""Only root may listen below this port."""


def local_port(port: int) -> int:
    """Return the port of this machine at which `forward_command` offers a service."""
    return port if port >= PRIVILEGED else 8000 + port


def forward_command(host: HostParameters, port: int) -> str:
    """Return the command that offers a port of a host at `localhost`, for a browser or another client (ssh(1))."""
    ssh = host.ssh
    words = ["ssh", "-N", "-L", f"localhost:{local_port(port)}:{host.address}:{port}", *_build_ssh_options(ssh, ssh)]
    if (via := ssh.gateway) is not None:  # `-J` would not pass the key and the known hosts on
        login = shlex.join([*_build_ssh_options(ssh, via), f"{via.user}@{via.address}"])
        proxy = f"ssh -W %h:%p {login.replace('%', '%%')}"
        words += ["-o", f"ProxyCommand={proxy}"]
    return shlex.join([*words, f"{ssh.user}@{ssh.alias or host.address}"])


def _build_ssh_options(ssh: SshParameters, login: SshParameters | GatewayParameters) -> list[str]:
    """Return the ssh(1) options for the config file, port, key and known_hosts file, where they are set."""
    options = ["-F", str(ssh.config)] if ssh.config else []
    if login.port != 22:
        options += ["-p", str(login.port)]
    if login.key is not None:
        options += ["-i", str(login.key)]
    if "known_hosts" in ssh.model_fields_set:
        options += ["-o", f'UserKnownHostsFile="{ssh.known_hosts}"']
    return options
