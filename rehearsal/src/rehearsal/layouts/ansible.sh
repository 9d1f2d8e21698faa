# One master and its slaves. Mesos is configured by variables alone, and the package's directories in /etc are gone.
# Paths and variables are those of AnsibleShipyard's roles ansible-mesos, ansible-zookeeper and ansible-marathon.
# Docker and the registry, which these roles do not set up, follow Docker's documentation.
# shellcheck shell=bash disable=SC2154
ensemble=zk://$members:2181

lay_out_zookeeper() {
    local home=/opt/zookeeper-3.4.12
    install_zookeeper $home $home/conf zookeeper /var/lib/zookeeper /var/log/zookeeper
    put /var/lib/zookeeper/myid <<<1
    put $home/conf/zoo.cfg <<END
clientPort=2181
dataDir=/var/lib/zookeeper
dataLogDir=/var/log/zookeeper
tickTime=2000
initLimit=5
syncLimit=2
maxClientCnxns=90
server.1=$address:2888:3888
END
    put $home/conf/zookeeper-env.sh <<END
SERVER_JVMFLAGS="-Xmx200m $like_3_4"
ZOO_LOG_DIR=/var/log/zookeeper
END
    put_unit /usr/lib/systemd/system/zookeeper.service User=zookeeper Group=zookeeper RestartSec=3 \
        "ExecStart=$home/bin/zkServer.sh start-foreground"
    start zookeeper
}

lay_out_mesos() {
    rm -r /etc/mesos /etc/mesos-master /etc/mesos-slave
    mkdir /var/mesos
    put /etc/default/mesos <<END
ZK="$ensemble/mesos-shop"
IP=$address
CLUSTER="shop"
ULIMIT="-n 8192"
LOGS=/var/log/mesos
export MESOS_HOSTNAME="$name"
export MESOS_OPTION_PREFIX=MESOS_
END
    [[ $address != "$members" ]] || put /etc/default/mesos-master <<END
export MESOS_PORT="5050"
export MESOS_WORK_DIR="/var/mesos"
export MESOS_QUORUM="1"
export MESOS_OFFER_TIMEOUT=10mins
END
    put /etc/default/mesos-slave <<END
export MESOS_PORT="5051"
export MESOS_WORK_DIR="/var/mesos"
export MESOS_MASTER="$ensemble/mesos-shop"
export MESOS_CONTAINERIZERS="docker,mesos"
export MESOS_RESOURCES="cpus:2;mem:2048"
export MESOS_EXECUTOR_REGISTRATION_TIMEOUT="5mins"
export MESOS_GC_DELAY=2days
END
    put_unit /usr/lib/systemd/system/mesos-master.service User=root RestartSec=20 \
        'ExecStart=/usr/bin/mesos-init-wrapper master'
    put_unit /usr/lib/systemd/system/mesos-slave.service User=root RestartSec=20 KillMode=process \
        'ExecStart=/usr/bin/mesos-init-wrapper slave'
}

lay_out_marathon() {
    put_flags /etc/marathon/conf "master=$ensemble/mesos-shop" "zk=$ensemble/marathon" "hostname=$name" http_port=8080
    touch '/etc/marathon/conf/?checkpoint'
    put /usr/lib/systemd/system/marathon.service.d/marathon-environment.conf <<END
[Service]
Environment="JAVA_OPTS=-Xmx512m"
END
}

lay_out_docker() {
    put /etc/docker/daemon.json <<END
{"insecure-registries": ["$registry"], "log-opts": {"max-size": "20m"}, "labels": ["team=shop"]}
END
}

run_registry() {
    docker run -d --name docker-registry --restart always -p 5000:5000 -v /opt/registry:/data \
        -e REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY=/data "$registry_image"
}
