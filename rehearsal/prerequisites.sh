#!/usr/bin/env bash
# Fail, with the reason, if this machine cannot run the lab. make calls this before it installs anything, so it needs
# neither Python nor Docker's client. `runbook lab up` checks memory and disk space, which depend on what exists.
set -eu

CAP_NET_ADMIN=12
CAP_SYS_ADMIN=21

refuse() {
    cat >&2 <<END
The lab cannot run here: $1.
hint: $2

Nothing was installed. outputs/example/README.md shows the record of a rollout. These work without a lab:
  make test           the checks and the quick tests, on Linux
  make environment    the command .venv/bin/runbook, for your own cluster and the record in outputs/example
END
    exit 1
}

has_program() {
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null
}

has_capability() {
    local mask
    mask=$(sed -n 's/^CapEff:[[:space:]]*//p' /proc/self/status)
    (((0x$mask >> $1) & 1))
}

[ "$(uname -s)" = Linux ] || refuse "it needs Linux, and this is $(uname -s)" "use a virtual machine with Debian or Ubuntu"

address=${DOCKER_HOST:-unix:///var/run/docker.sock}
[[ $address = unix://* ]] || exit 0 # only a request shows whether that engine answers
socket=${address#unix://}

if [ -S "$socket" ]; then
    [ -w "$socket" ] || refuse "this user may not use the Docker engine at $socket" \
        "run as root, or join the group docker and log in again"
    exit 0
fi

[ -z "${DOCKER_HOST-}" ] || refuse "there is no Docker engine at DOCKER_HOST=$DOCKER_HOST" "start it, or unset DOCKER_HOST"

[ "$(id -u)" = 0 ] || refuse "no Docker engine runs, and only root can start one" \
    "run as root, or start Docker and join the group docker"

if ! has_capability $CAP_SYS_ADMIN || ! has_capability $CAP_NET_ADMIN; then
    refuse "root lacks CAP_SYS_ADMIN or CAP_NET_ADMIN, as in an unprivileged container" \
        "use a virtual machine, or a privileged container"
fi

has_program dockerd || has_program apt-get || refuse "Docker is missing, and without apt-get it is not installed for you" \
    "install and start Docker"
