# What all layouts share. A layout adds lay_out_zookeeper, lay_out_docker, lay_out_mesos, lay_out_marathon and
# run_registry, and replaces stage_daemons if it does not install the RPMs.
# The functions stage_* are called from Python, with these variables:
#   number, address, name: of this node; `name` as its slave reports it
#   addresses, members: of all nodes, and of those with ZooKeeper, a master and Marathon
#   registry, marathon: ADDRESS:PORT;  userland_image, mysql_image, registry_image: tags;  uploads: a directory
#   marathon_rpm: a file, which the index of the repository leaves out;  repository: the directory of all RPMs
#   debs: the directory of Debian's packages, in a layout with dpkg;  init: systemd or upstart
# shellcheck shell=bash disable=SC2154,SC2034
set -euo pipefail
umask 022

# With these options, Debian's ZooKeeper answers four-letter words and leaves port 8080 free, like 3.4.
like_3_4='-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dzookeeper.4lw.commands.whitelist=* -Dzookeeper.admin.enableServer=false'

put() { # PATH [MODE]: write standard input to a file
    mkdir -p "${1%/*}"
    cat >"$1"
    chmod "${2:-644}" "$1"
}

put_flags() { # DIRECTORY NAME=VALUE...: write a file for each flag
    local pair
    for pair in "${@:2}"; do put "$1/${pair%%=*}" <<<"${pair#*=}"; done
}

put_unit() { # PATH SETTING...: write a service that systemd restarts
    printf '%s\n' '[Unit]' "Description=$(basename "$1" .service) of the shop" After=network.target '' \
        '[Service]' "${@:2}" Restart=always '' '[Install]' WantedBy=multi-user.target | put "$1"
}

start() { # UNIT...
    systemctl daemon-reload
    systemctl enable "$@"
    systemctl start "$@" # `enable --now` does not start an init script
}

name_nodes() { # FORMAT: give each node a further name, with its number in place of %d
    local other count=0
    for other in $addresses; do
        count=$((count + 1))
        echo "$other ${1/\%d/$count}" >>/etc/hosts
    done
}

install_zookeeper() { # HOME CONF USER DIRECTORY...: move the node's ZooKeeper, and give the directories to a new user
    mkdir -p "${1%/*}"
    mv /usr/hdp/*/zookeeper "$1"
    mv /etc/zookeeper/conf/log4j.properties "$uploads"
    rm -rf /etc/zookeeper /var/lib/zookeeper "$1/conf"
    put "$2/log4j.properties" <"$uploads/log4j.properties"
    useradd --system --create-home --shell /bin/bash "$3"
    install -d -o "$3" -g "$3" "${@:4}"
}

is_member() {
    [[ " $members " == *" $address "* ]]
}

of_members() { # FORMAT: print it for each member, with the number in place of %d and the address in place of %s
    local member line count=0
    for member in $members; do
        count=$((count + 1))
        line=${1/\%d/$count}
        echo "${line/\%s/$member}"
    done
}

unpack_rpm() { # RPM DIRECTORY
    mkdir -p "$2"
    rpm2archive - <"$1" | tar -xzC "$2"
}

stage_daemons() {
    yum install -qy mesos docker-engine
    lay_out_docker
    start docker
    lay_out_mesos
    if is_member; then
        rpm -i "$marathon_rpm"
        lay_out_zookeeper
        lay_out_marathon
        start mesos-master marathon
    else
        systemctl disable mesos-master
        rm -r /etc/zookeeper /var/lib/zookeeper
    fi
    rm -r /usr/hdp
    start mesos-slave
}

stage_registry() {
    local archive
    for archive in "$uploads"/*.tar.gz; do docker load -i "$archive"; done
    run_registry
}

stage_images() {
    docker tag "$userland_image" "$registry/shop/worker:1"
    docker tag "$mysql_image" "$registry/mysql:shop"
    docker push "$registry/shop/worker:1"
    docker push "$registry/mysql:shop"
}

stage_apps() {
    local file
    for file in "$uploads"/shop/*.json; do
        curl -fsS -m 30 -X PUT -H 'Content-Type: application/json' -d "@$file" \
            "http://$marathon/v2/apps/shop/$(basename "$file" .json)?force=true"
        rm "$file" # a further attempt sends only the others
    done
}

stage_rows() {
    # Over TCP, because the server that sets the data directory up has only a socket.
    # shellcheck disable=SC2016 # variables of the container
    docker exec -i "$(docker ps -q --filter "ancestor=$registry/mysql:shop")" \
        sh -c 'MYSQL_PWD=$MYSQL_PASSWORD mysql -h 127.0.0.1 -u "$MYSQL_USER" "$MYSQL_DATABASE"' <<'END'
CREATE TABLE IF NOT EXISTS orders (id INT PRIMARY KEY, item VARCHAR(20));
REPLACE INTO orders VALUES (1, 'kettle'), (2, 'teapot'), (3, 'saucer');
END
}

stage_deployed() {
    local deployments
    deployments=$(curl -fsS -m 30 "http://$marathon/v2/deployments")
    echo "unfinished deployments: $deployments" >&2
    [[ $deployments == '[]' ]]
}

stage_running() { # a deployment also finishes if its tasks end right after their start
    curl -fsS -m 30 "http://$marathon/v2/apps" | python3 -c '
import json, sys
short = [app["id"] for app in json.load(sys.stdin)["apps"] if app["tasksRunning"] != app["instances"]]
sys.exit(f"apps that lack tasks: {short}" if short else 0)'
}
