# A node of Kubernetes. BASE is the image of the lab's nodes; the programs of conda-forge are mounted at /usr/local/bin.
ARG BASE
FROM ${BASE}

RUN apt-get update -q \
 && apt-get install -y -q --no-install-recommends containerd containernetworking-plugins openssl \
 && systemctl disable containerd ssh rsyslog

COPY etc/ /etc/kubernetes/
COPY start /usr/local/sbin/start-kubernetes

# One certificate is the authority, the server's, and that of every client.
RUN cd /etc/kubernetes && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
        -subj /O=system:masters/CN=test -addext subjectAltName=DNS:control -keyout key.pem -out certificate.pem
