# Three members under aliases. Generated scripts hold all flags; the package's files remain, and nothing reads them.
# Units and wrappers of Mesos are placed as by mdsol/mesos_cookbook. Marathon and Docker follow the same pattern.
# ZooKeeper has no unit: it was started from a login shell, whose profile sets its heap.
# shellcheck shell=bash disable=SC2154
ensemble=zk://zk1:2181,zk2:2181,zk3:2181

lay_out_zookeeper() {
    local home=/opt/zookeeper/current
    install_zookeeper $home $home/conf zk /data/zookeeper /var/log/zookeeper
    put /data/zookeeper/myid <<<"1$number"
    put $home/conf/zoo.cfg <<END
clientPort=2181
dataDir=/data/zookeeper
tickTime=2000
initLimit=12
syncLimit=6
server.11=zk1:2888:3888
server.12=zk2:2888:3888
server.13=zk3:2888:3888
END
    put ~zk/.profile <<END
export SERVER_JVMFLAGS="-Xmx300m $like_3_4"
export ZOO_LOG_DIR=/var/log/zookeeper
END
    # A login has a scope of its own. The outer command enters the node's control groups, which this script is not in.
    systemd-run --wait systemd-run --scope --unit session-1 su - zk -c "$home/bin/zkServer.sh start"
}

wrap() { # PROGRAM FLAG...: write a script that starts a daemon of Mesos, and its unit
    {
        cat <<END
#!/bin/bash
ULIMIT="-n 16384"
[[ -z \$ULIMIT ]] || ulimit \$ULIMIT
exec 1> >(exec logger -t "$1" -p user.info)
exec 2> >(exec logger -t "$1" -p user.err)
exec /usr/sbin/$1 \\
END
        printf '  --%s \\\n' "hostname='$name'" "ip='$address'" "log_dir='/var/log/mesos'" "${@:2}"
        echo
    } | put "/etc/mesos-chef/$1" 750
    systemctl disable "$1" # its link points to the package's unit
    put_unit "/etc/systemd/system/$1.service" RestartSec=20 LimitNOFILE=16384 "ExecStart=/etc/mesos-chef/$1"
}

lay_out_mesos() {
    name_nodes zk%d
    mkdir -p /data/mesos
    wrap mesos-master "cluster='shop'" port=5050 quorum=2 "work_dir='/data/mesos/master'" "zk='$ensemble/mesos'"
    wrap mesos-slave "attributes='rack:r$number'" "containerizers='docker,mesos'" \
        "executor_registration_timeout='6mins'" "master='$ensemble/mesos'" port=5051 "recovery_timeout='30mins'" \
        "resources='cpus:2;mem:2048'" strict "work_dir='/data/mesos/slave'"
}

lay_out_marathon() {
    useradd --system marathon
    put /opt/marathon/wrapper 755 <<END
#!/bin/bash
export JAVA_OPTS="-Xmx400m"
exec /usr/bin/marathon \\
  --hostname '$name' \\
  --http_port 8090 \\
  --master '$ensemble/mesos' \\
  --mesos_user root \\
  --zk '$ensemble/marathon-shop'
END
    systemctl disable marathon
    put_unit /etc/systemd/system/marathon.service User=marathon RestartSec=20 ExecStart=/opt/marathon/wrapper
}

lay_out_docker() {
    sed "/^ExecStart=/s|\$| --insecure-registry=$registry --label=team=shop|" /usr/lib/systemd/system/docker.service |
        put /etc/systemd/system/docker.service
}

run_registry() {
    docker run -d --name images --restart unless-stopped -p 5000:5000 -v /data/registry:/var/lib/registry \
        -e REGISTRY_LOG_LEVEL=warn "$registry_image"
}
