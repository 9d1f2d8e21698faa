# MariaDB, Debian's build, with the variables and paths of the official image `mysql`.
ARG BASE
ARG USERLAND
FROM ${BASE} AS collected
ARG STAGE
LABEL runbook.lab.image=${STAGE}
COPY collect /usr/local/bin/
RUN apt-get update -q && apt-get install -y -q --no-install-recommends mariadb-server-core mariadb-client
RUN collect /usr/sbin/mariadbd /usr/sbin/mysqld /usr/bin/mariadb /usr/bin/mysql /usr/bin/my_print_defaults \
        /usr/bin/mariadb-install-db /usr/bin/mariadb-upgrade /usr/bin/mariadb-dump /usr/bin/mysqldump /usr/share/mysql

FROM ${USERLAND}
RUN echo 'mysql:x:999:999::/var/lib/mysql:/bin/false' >>/etc/passwd && echo 'mysql:x:999:' >>/etc/group
COPY --from=collected /image/ /
COPY root/ /
RUN mkdir -p /var/lib/mysql /run/mysqld && chown mysql:mysql /var/lib/mysql /run/mysqld
VOLUME ["/var/lib/mysql"]
EXPOSE 3306
STOPSIGNAL SIGTERM
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mysqld"]
