"""The two doors to a cluster: what is known of each daemon, and what its services answer.

- `daemon.Daemon`: how the daemon of a role is started, guarded and checked. Each service has its subclass.
- `cluster.Cluster`: one reading of the services. Each service has its `questions`.
- `judged_step`: a user's step under the guards of such a daemon.
"""
