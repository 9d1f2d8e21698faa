# Three members whose daemons all run in containers, on the network of their host. The hosts have only Docker's package.
# Names, entry points and variables are those of the images of mesosphere/docker-containers, of Marathon 1.1.1's
# Dockerfile, and of Docker's official image of ZooKeeper. Each node makes the images from its own programs.
# shellcheck shell=bash disable=SC2154
ensemble=zk://$(of_members %s:2181 | paste -sd,)
mesos_tag=0.28.0-2.0.16.ubuntu1404
python=(/usr/bin/python3 /usr/bin/python3.11 /usr/lib/python3.11 /usr/lib/python3/dist-packages/{kazoo,six.py}
    /usr/lib/*/libgcc_s.so.1)

begin_image() { # PATH...: fill /image with the userland, bash, and these files of the node
    local container
    container=$(docker create "$userland_image")
    mkdir /image
    docker export "$container" | tar -xC /image
    docker rm "$container"
    sh "$uploads/collect" /usr/bin/bash "$@"
}

end_image() { # TAG INSTRUCTION...
    local instructions=("${@:2}")
    tar -cC /image . | docker import "--change=ENV PATH=/usr/sbin:/usr/bin" "${instructions[@]/#/--change=}" - "$1"
    rm -r /image
}

run_daemon() { # NAME OPTION... IMAGE ARGUMENT...
    docker run -d --net host --restart always --name "$@"
}

make_zookeeper_image() { # TAG
    local java home=/zookeeper-${1#*:}
    java=$(readlink -f /usr/bin/java)
    begin_image "${java%/bin/java}" /etc/java-*-openjdk /usr/share/java
    ln -s "$java" /image/usr/bin/java
    cp --remove-destination /usr/bin/setpriv /image/usr/bin
    sh "$uploads/collect" /usr/bin/setpriv
    install -D -t "/image$home/bin" /usr/hdp/*/zookeeper/bin/zkServer.sh
    echo 'zookeeper:x:1000:1000::/:/bin/sh' >>/image/etc/passwd
    echo 'zookeeper:x:1000:' >>/image/etc/group
    put /image/conf/log4j.properties <<'END'
log4j.rootLogger=INFO, CONSOLE
log4j.appender.CONSOLE=org.apache.log4j.ConsoleAppender
log4j.appender.CONSOLE.layout=org.apache.log4j.PatternLayout
log4j.appender.CONSOLE.layout.ConversionPattern=%d{ISO8601} [myid:%X{myid}] - %-5p [%t:%C{1}@%L] - %m%n
END
    put /image/docker-entrypoint.sh 755 <<'END'
#!/bin/bash
# The variables count only at the first start: existing files are kept.
set -eu
[[ -e $ZOO_CONF_DIR/zoo.cfg ]] || printf '%s\n' "clientPort=$ZOO_PORT" "dataDir=$ZOO_DATA_DIR" \
    "dataLogDir=$ZOO_DATA_LOG_DIR" "tickTime=$ZOO_TICK_TIME" "initLimit=$ZOO_INIT_LIMIT" "syncLimit=$ZOO_SYNC_LIMIT" \
    ${ZOO_SERVERS:-} >"$ZOO_CONF_DIR/zoo.cfg"
[[ -e $ZOO_DATA_DIR/myid ]] || echo "${ZOO_MY_ID:-1}" >"$ZOO_DATA_DIR/myid"
chown -R "$ZOO_USER" "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR"
exec setpriv --reuid "$ZOO_USER" --regid "$ZOO_USER" --clear-groups "$@"
END
    end_image "$1" "ENV PATH=/usr/sbin:/usr/bin:$home/bin ZOOCFGDIR=/conf ZOO_USER=zookeeper ZOO_CONF_DIR=/conf" \
        'ENV ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_PORT=2181' \
        'ENV ZOO_TICK_TIME=2000 ZOO_INIT_LIMIT=5 ZOO_SYNC_LIMIT=2' 'VOLUME /data /datalog' "WORKDIR $home" \
        'ENTRYPOINT ["/docker-entrypoint.sh"]' 'CMD ["zkServer.sh", "start-foreground"]'
}

lay_out_zookeeper() {
    local image
    image=zookeeper:$(dpkg-query -Wf '${source:Upstream-Version}' libzookeeper-java)
    make_zookeeper_image "$image"
    run_daemon zookeeper -v /srv/zookeeper:/data -v zookeeper-datalog:/datalog \
        -e "ZOO_MY_ID=$number" -e "ZOO_SERVERS=$(of_members server.%d=%s:2888:3888 | paste -sd' ')" \
        -e ZOO_INIT_LIMIT=10 -e ZOO_SYNC_LIMIT=5 -e "SERVER_JVMFLAGS=-Xmx260m $like_3_4" "$image"
}

make_mesos_images() {
    local role
    begin_image "${python[@]}" /usr/bin/{dash,docker,ncat} /usr/libexec/docker/docker
    ln -sf ncat /image/usr/bin/nc
    ln -sf dash /image/usr/bin/sh # the shell of busybox would run its own nc
    unpack_rpm "$repository"/mesos-[0-9]*.rpm /image
    end_image "mesosphere/mesos:$mesos_tag"
    for role in master slave; do
        printf '%s\n' "FROM mesosphere/mesos:$mesos_tag" "ENTRYPOINT [\"mesos-$role\"]" |
            docker build -qt "mesosphere/mesos-$role:$mesos_tag" -
    done
}

lay_out_mesos() {
    local both=(-e "MESOS_IP=$address" -e "MESOS_HOSTNAME=$name" -e MESOS_LOG_DIR=/var/log/mesos
        -v /srv/mesos/log:/var/log/mesos)
    make_mesos_images
    if is_member; then
        run_daemon mesos-master "${both[@]}" -e MESOS_PORT=5050 -e "MESOS_ZK=$ensemble/mesos" -e MESOS_QUORUM=2 \
            -e MESOS_WORK_DIR=/var/lib/mesos -v /srv/mesos/master:/var/lib/mesos \
            "mesosphere/mesos-master:$mesos_tag" --registry=replicated_log --cluster=shop
    fi
    run_daemon mesos-slave "${both[@]}" -e MESOS_PORT=5051 -e "MESOS_MASTER=$ensemble/mesos" \
        -e MESOS_CONTAINERIZERS=docker,mesos -e MESOS_EXECUTOR_REGISTRATION_TIMEOUT=5mins \
        -e MESOS_WORK_DIR=/var/tmp/mesos -v /srv/mesos/slave:/var/tmp/mesos \
        --pid host -v /var/run/docker.sock:/var/run/docker.sock \
        "mesosphere/mesos-slave:$mesos_tag" '--resources=cpus:2;mem:2048'
}

lay_out_marathon() {
    local image=mesosphere/marathon:v1.1.1
    begin_image "${python[@]}"
    unpack_rpm "$marathon_rpm" /image
    rm -r /image/usr/bin/marathon /image/usr/lib/systemd
    put /image/marathon/bin/start 755 <<'END'
#!/bin/bash
# MARATHON_NAME=VALUE becomes `--name VALUE`, except MARATHON_APP*. The arguments of this script come last.
flags=()
for variable in ${!MARATHON_@}; do
    name=${variable#MARATHON_}
    [[ $name == APP* ]] || flags+=("--${name,,}" ${!variable})
done
exec /usr/libexec/marathon-rehearsal/marathon "${flags[@]}" "$@"
END
    end_image $image 'WORKDIR /marathon' 'ENTRYPOINT ["./bin/start"]'
    run_daemon marathon -e "MARATHON_HOSTNAME=$name" -e MARATHON_TASK_LAUNCH_TIMEOUT=300000 -e JAVA_OPTS=-Xmx512m \
        $image --master "$ensemble/mesos" --zk "$ensemble/marathon"
}

lay_out_docker() {
    put /etc/docker/daemon.json <<<"{\"insecure-registries\": [\"$registry\"], \"labels\": [\"team=shop\"]}"
}

stage_daemons() {
    yum install -qy docker-engine
    lay_out_docker
    start docker
    docker load -i "$uploads/userland.tar.gz"
    if is_member; then lay_out_zookeeper; fi
    lay_out_mesos
    if is_member; then lay_out_marathon; fi
    docker rmi "$userland_image"
    dpkg --purge libzookeeper-java
    rm -r /usr/hdp /etc/zookeeper /var/lib/zookeeper
}

run_registry() {
    docker run -d --name registry --restart always -p 5000:5000 -v /srv/registry:/var/lib/registry "$registry_image"
}
