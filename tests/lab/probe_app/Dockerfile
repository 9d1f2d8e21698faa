# /opt/probe is complete in itself, so that a slave can run it without a container.
ARG BASE
FROM ${BASE}
COPY probe /opt/probe/
COPY files /opt/probe/files
RUN mkdir /opt/probe/bin && cp /usr/bin/busybox /opt/probe/bin \
 && for name in $(busybox --list | grep -vx busybox); do ln -s busybox "/opt/probe/bin/$name"; done \
 && echo 'nobody:x:65534:65534::/:/bin/sh' >>/etc/passwd
WORKDIR /work
ENTRYPOINT ["/opt/probe/probe", "of the image"]
CMD ["by default"]
