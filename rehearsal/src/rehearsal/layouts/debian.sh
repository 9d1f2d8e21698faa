# Three members with dpkg, and without RPM or a profile. ZooKeeper and Docker are Debian's packages.
# The packages of Mesos have the versions, files and jobs of d2iq-archive/mesos-deb-packaging: those for Debian 8 have
# units, those for Ubuntu 14.04 have jobs of Upstart. Those of Marathon follow the same pattern.
# shellcheck shell=bash disable=SC2154
ensemble=zk://$(of_members %s:2181 | paste -sd,)
export DEBIAN_FRONTEND=noninteractive

put_job() { # ROOT NAME COMMAND: write a job that Upstart restarts
    printf '%s\n' "description \"$2\"" 'start on runlevel [2345]' respawn "exec $3" | put "$1/etc/init/$2.conf"
}

make_deb() { # RPM: write a package with the same programs to $uploads
    local package version unit root system=debian81
    [[ $init == systemd ]] || system=ubuntu1404
    read -r package version < <(rpm -qp --nosignature --qf '%{NAME} %{VERSION}-%{RELEASE}\n' "$1")
    root=$uploads/$package
    unpack_rpm "$1" "$root"
    put "$root/DEBIAN/control" <<END
Package: $package
Version: ${version%.*}.$system
Architecture: $(dpkg --print-architecture)
Maintainer: runbook lab
Section: misc
Depends: default-jre-headless
Description: $(rpm -qp --nosignature --qf '%{SUMMARY}' "$1")
END
    for unit in "$root"/usr/lib/systemd/system/*.service; do
        if [[ $init == systemd ]]; then
            install -Dm 644 -t "$root/lib/systemd/system" "$unit"
        else
            put_job "$root" "$(basename "$unit" .service)" "$(sed -n 's/^ExecStart=//p' "$unit")"
        fi
    done
    rm -r "$root/usr/lib/systemd"
    find "$root" -path "$root/etc/*" -type f -printf '/%P\n' >"$root/DEBIAN/conffiles"
    (cd "$root" && find . -path ./DEBIAN -prune -o -type f -printf '%P\0' | xargs -0 md5sum >DEBIAN/md5sums)
    dpkg-deb -Znone --build "$root" "$uploads"
}

remove_centos() {
    apt-get purge -qy rpm-common dnf dnf-data createrepo-c
    rm -rf /usr/bin/yum /etc/{yum.repos.d,dnf,rpm} /var/lib/rpm /usr/src/node-base
    rm -rf /usr/hdp /etc/zookeeper /var/lib/zookeeper /etc/rsyslog.d/zz-messages.conf /var/log/messages
    rm -rf /opt/centos7
    find /etc -name 'centos7*' -delete
    ln -sf dash /usr/bin/sh
    systemctl daemon-reload
    systemctl restart ssh rsyslog
}

replace_systemd() { # takes effect at the next boot
    local command
    rm -r /run/systemd/system # the package refuses to go while this exists
    apt-get purge -qy systemd systemd-sysv
    rm -rf /var/log/journal
    install "$uploads/upstart.py" /sbin/init
    for command in initctl start stop restart status; do ln -s init "/sbin/$command"; done
    put_job '' rsyslog 'rsyslogd -n -iNONE'
    put_job '' ssh "sh -c 'mkdir -p /run/sshd; exec /usr/sbin/sshd -D'"
    # shellcheck disable=SC2016 # a variable of the job
    put_job '' docker 'sh -c '\''. /etc/default/docker; exec /usr/sbin/dockerd $DOCKER_OPTS'\'
    put /etc/init/rc.conf <<END
description "init scripts"
start on runlevel [2345]
task
exec run-parts --regex '^S..zookeeper\$' --arg start /etc/rc2.d
END
}

lay_out_zookeeper() {
    local conf=/etc/zookeeper/conf jars=/usr/share/java
    echo "$number" >$conf/myid
    sed -i 's|^dataDir=.*|dataDir=/var/lib/zookeeper|' $conf/zoo.cfg
    of_members server.%d=%s:2888:3888 >>$conf/zoo.cfg
    # Without the further jars, the server writes no log.
    sed -i -e "s|^JAVA_OPTS=.*|JAVA_OPTS=\"-Xmx240m $like_3_4\"|" \
        -e "/^CLASSPATH=/s|\"\$|:$jars/slf4j-log4j12.jar:$jars/log4j-1.2.jar\"|" $conf/environment
}

lay_out_mesos() {
    put /etc/mesos/zk <<<"$ensemble/mesos"
    put_flags /etc/mesos-master quorum=2 cluster=shop "ip=$address" "hostname=$name"
    put_flags /etc/mesos-slave "ip=$address" "hostname=$name" containerizers=docker,mesos work_dir=/var/lib/mesos-slave \
        executor_registration_timeout=5mins 'resources=cpus:2;mem:2048'
}

lay_out_marathon() { # its start script derives --master and --zk from /etc/mesos/zk
    put_flags /etc/marathon/conf "hostname=$name"
    put /etc/default/marathon <<<MARATHON_TASK_LAUNCH_TIMEOUT=300000
}

lay_out_docker() {
    echo "DOCKER_OPTS=\"--insecure-registry $registry --label team=shop\"" >>/etc/default/docker
    # Mesos refuses the version that Debian's client prints.
    sed 's|^program=.*|program=/usr/bin/docker|' "$uploads/docker.sh" | put /usr/local/bin/docker 755
}

stage_daemons() {
    local units=(docker mesos-slave) packages=("$debs"/*.deb)
    make_deb "$repository"/mesos-[0-9]*.rpm
    if is_member; then
        make_deb "$marathon_rpm"
        units+=(zookeeper mesos-master marathon)
    else
        mapfile -t packages < <(find "$debs" -name '*.deb' ! -name 'zookeeper*')
    fi
    remove_centos
    [[ $init == systemd ]] || replace_systemd
    printf '#!/bin/sh\nexit 101\n' | put /usr/sbin/policy-rc.d 755 # no package starts its daemon
    dpkg -i "${packages[@]}" "$uploads"/*.deb
    rm /usr/sbin/policy-rc.d
    lay_out_docker
    lay_out_mesos
    if is_member; then
        lay_out_zookeeper
        lay_out_marathon
    fi
    [[ $init != systemd ]] || start "${units[@]}"
}

run_registry() {
    docker run -d --name registry --restart always -p 5000:5000 -v /var/lib/docker-registry:/var/lib/registry \
        "$registry_image"
}
