"""Parts of hints that advise a restart or a removal by hand. No guard protects those, so each names its harm."""

RESTART_DOCKER = "drain the host (operation drain_slaves), because a restart ends its containers, and restart Docker"
KEEP_QUORUM = "one host at a time, and only while the others keep the quorum without it (`runbook status`)"
"""Follows the advice to stop or restart a member of ZooKeeper or a master."""
FREE_DOCKER_SPACE = (
    "remove exited mesos-* containers, and unused images that the registry or an archive has; keep volumes and other "
    "containers, which may have data"
)
RESTART_HARM = (
    "That ends all containers on {host}, also those of databases and daemons: check their quorum, and drain the host "
    "first (operation drain_slaves). Only then run `systemctl restart docker`"
)
"""Follows the advice to restart Docker, in the hint of a known cause."""
