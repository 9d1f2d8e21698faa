"""Doubles: programs that answer as Mesos, Marathon and the registry web UI do, for the lab's nodes.

A double implements what chapters, operations and failure tests need, and what common client libraries request. It
follows recordings of the real program (tests/payloads) and its sources; where it differs from them, the double is
wrong. It must run on a node without this repository, on Debian 12's Python 3.11 with only the standard library and
kazoo.

- `common`: HTTP server, connection to ZooKeeper and resources, used by `mesos` and `marathon`
- `mesos`: mesos-master and mesos-slave 0.28.0
- `marathon`: Marathon 1.1.1
- `common.releases`: how both differ when they imitate Mesos 1.11.0 and Marathon 1.8.222
- `registry_web`: hyper/docker-registry-web, one file
"""
