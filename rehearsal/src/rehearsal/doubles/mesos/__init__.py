"""Doubles of mesos-master and mesos-slave 0.28.0.

They answer as the recorded Mesos (tests/payloads/mesos-0.28.0), elect a leader in ZooKeeper, and run tasks as processes
and Docker containers. Frameworks use the scheduler HTTP API, so each double can be replaced by the real program; only
master and slave talk to each other in their own way, in JSON over HTTP under `/rehearsal/`. They are made for a few
nodes with tens of tasks.

Not implemented: the web UI and its file browser, quota, reservations, volumes, inverse offers, custom
executors, images without Docker, URIs beyond loopback, authentication, and protobuf. Malformed calls are refused, but
not in Mesos' words.
"""
