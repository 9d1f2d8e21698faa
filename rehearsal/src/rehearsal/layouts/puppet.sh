# Three members under full names, which only the nodes resolve. Mesos has variables and files; a unit starts Java itself.
# Paths and variables of Mesos and ZooKeeper are those of the modules deric/puppet-mesos and deric/puppet-zookeeper.
# Marathon and Docker, which these modules do not set up, use /etc/sysconfig.
# shellcheck shell=bash disable=SC2154
ensemble=zk://node1.cluster.test:2181,node2.cluster.test:2181,node3.cluster.test:2181

lay_out_zookeeper() {
    local conf=/etc/zookeeper/conf jars=/usr/share/java classpath
    install_zookeeper /opt/zookeeper $conf zookeeper /var/lib/zookeeper /var/log/zookeeper
    classpath=$jars/zookeeper.jar:$jars/slf4j-log4j12.jar:$jars/log4j-1.2.jar
    [[ ! -d /opt/zookeeper/lib ]] || classpath='/opt/zookeeper/*:/opt/zookeeper/lib/*' # a release from --packages
    put $conf/myid <<<"$number"
    ln -s $conf/myid /var/lib/zookeeper/myid
    put $conf/zoo.cfg <<END
clientPort=2181
dataDir=/var/lib/zookeeper
tickTime=2000
initLimit=10
syncLimit=5
snapCount=10000
server.1=node1.cluster.test:2888:3888
server.2=node2.cluster.test:2888:3888
server.3=node3.cluster.test:2888:3888
END
    put $conf/environment <<END
JAVA=/usr/bin/java
JAVA_OPTS="-Xmx220m -Dzookeeper.log.file=zookeeper.log $like_3_4"
CLASSPATH="$conf:$classpath"
ZOOMAIN="org.apache.zookeeper.server.quorum.QuorumPeerMain"
ZOOCFG="$conf/zoo.cfg"
END
    put_unit /usr/lib/systemd/system/zookeeper.service User=zookeeper Group=zookeeper "$(
        cat <<'END'
ExecStart=/bin/bash -c '. /etc/zookeeper/conf/environment; \
  $JAVA "-Dzookeeper.log.dir=/var/log/zookeeper" -cp "$CLASSPATH" $JAVA_OPTS "$ZOOMAIN" "$ZOOCFG"'
END
    )"
    start zookeeper
}

lay_out_mesos() {
    name_nodes node%d.cluster.test
    printf %s "$ensemble/mesos" | put /etc/mesos/zk
    put /etc/default/mesos <<<'ULIMIT="-n 8192"'
    put /etc/default/mesos-master <<END
export MESOS_IP="$address"
export MESOS_PORT=5050
export MESOS_ZK="$ensemble/mesos"
export MESOS_CLUSTER="shop"
END
    put /etc/default/mesos-slave <<END
export MESOS_IP="$address"
export MESOS_PORT=5051
export MESOS_MASTER="$ensemble/mesos"
END
    put_flags /etc/mesos-master quorum=2 work_dir=/var/lib/mesos "hostname=$name" registry_store_timeout=40secs
    put_flags /etc/mesos-slave work_dir=/var/lib/mesos-agent "hostname=$name" containerizers=docker,mesos \
        executor_registration_timeout=4mins resources/cpus=2 resources/mem=2048 "attributes/rack=r$number"
    touch '/etc/mesos-slave/?no-strict'
    systemctl disable mesos-master mesos-slave # their links point to the package's units
    put_unit /etc/systemd/system/mesos-master.service RestartSec=20 LimitNOFILE=16384 \
        'ExecStart=/usr/bin/mesos-init-wrapper master'
    put_unit /etc/systemd/system/mesos-slave.service RestartSec=20 LimitNOFILE=16384 KillMode=process \
        'ExecStart=/usr/bin/mesos-init-wrapper slave'
}

lay_out_marathon() {
    put /etc/sysconfig/marathon <<END
MARATHON_MASTER=$ensemble/mesos
MARATHON_ZK=$ensemble/marathon
MARATHON_HOSTNAME=$name
MARATHON_TASK_LAUNCH_TIMEOUT=400000
END
}

lay_out_docker() {
    put /etc/sysconfig/docker <<<"OPTIONS=\"--insecure-registry $registry --label team=shop\""
    put /etc/systemd/system/docker.service.d/service-overrides.conf <<END
[Service]
EnvironmentFile=-/etc/sysconfig/docker
ExecStart=
$(grep ^ExecStart= /usr/lib/systemd/system/docker.service) \$OPTIONS
END
}

run_registry() {
    put /etc/hub/config.yml <<END
version: 0.1
http:
  addr: :5000
storage:
  filesystem:
    rootdirectory: /images
END
    docker run -d --name hub --restart always -p 5000:5000 -v /srv/images:/images \
        -v /etc/hub/config.yml:/etc/docker/registry/config.yml:ro "$registry_image"
}
