# A node of the lab: a Debian that boots with systemd and has the document's commands (yum, rpm, service, zkServer.sh).
# BASE is Debian bookworm, see image.py.
ARG BASE
FROM ${BASE}

# Skip documentation, and fsync after each unpacked file, which take most of the time of an installation.
COPY apt/ /

RUN export DEBIAN_FRONTEND=noninteractive \
 && apt-get update -q \
 && apt-get install -y -q \
        systemd systemd-sysv dbus openssh-server sudo rsyslog logrotate cron \
        dnf rpm createrepo-c \
        python3 python3-kazoo \
        default-jre-headless libzookeeper-java \
        ca-certificates curl file iproute2 iptables iputils-ping kmod less ncat procps xz-utils \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /etc/ssh/ssh_host_* /var/log/*.log /var/log/apt

COPY root/ /
COPY rpm/ /usr/src/node-base/

# yum is dnf. node-base provides for RPM what Debian's packages contain; without it, each package with a scriptlet would
# lack /bin/sh. Units of Debian's housekeeping are masked. Each node gets its own machine id and SSH host key.
# The generators of units for disks and consoles, which no node has, would run at every `systemctl daemon-reload`.
RUN ln -s dnf /usr/bin/yum \
 && cd /usr/src/node-base && ./build \
 && chmod 0440 /etc/sudoers.d/lab && visudo -cq \
 && useradd --uid 1000 --no-user-group --create-home --shell /bin/bash operator \
 && useradd --uid 1001 --no-user-group --create-home --shell /bin/bash deploy \
 && mkdir -p /usr/hdp/2.4.0.0-169/zookeeper/logs /var/lib/zookeeper /opt/lab-repo \
 && ln -s /lib/systemd/system/cron.service /etc/systemd/system/crond.service \
 && rm -f /etc/cron.d/e2scrub_all /etc/crontab \
 && sed -i '/imklog/d' /etc/rsyslog.conf \
 && systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
        e2scrub_reap.service dnf-makecache.timer systemd-logind.service \
 && find /usr/lib/systemd/system-generators -type f ! -name systemd-sysv-generator -delete \
 && : > /etc/machine-id && rm -f /var/lib/dbus/machine-id

ENV container=docker
STOPSIGNAL SIGRTMIN+3
CMD ["/usr/local/sbin/node-entry"]
