"""A double of Marathon 1.1.1.

It uses Mesos only through the scheduler HTTP API, so it also runs with a real Mesos 0.28.0 (Marathon 1.1.1 uses
libmesos instead). Instances elect a leader through `/marathon/leader` and forward requests to it. The state is in
ZooKeeper below `/marathon/state`, under Marathon's names, but in JSON where Marathon writes protobuf. It is made for
tens of tasks.

- `daemon`: the program, with `flags`, `web` (HTTP) and `zk` (election and state)
- `api`: the REST API, with `groups_api` and `events`, the event bus
- `scheduler`: the state of the leader and what follows from it, with `deployments`, `tasks`, `health`, `readiness` and
  `mesos`
- `apps` and `groups`: definitions with defaults and updates; `schema` and `validation` check them
- `later`: the form in which the later release shows apps and tasks

Its answers are compared with recordings of 1.1.1 (rehearsal/tests/contract/test_marathon_recorded.py). It has the
faults of that release, too; `common/releases.py` lists those that the later release lacks.

Not implemented and refused: COMMAND and HTTPS checks, external volumes, versions and dry runs of groups, event
callbacks, plugins and HTTPS, and LIKE and UNLIKE without a valid expression.

Differences from 1.1.1 that it does not report:

- It accepts what 1.1.1 refuses: the network USER, protocols other than tcp and udp, bad label selectors.
- An app with a persistent volume gets no task, and one with `ipAddress` runs on the host's network.
- A deployment never gets stuck after a change of leader. A new leader continues it at its current step, and scales all
  apps at once. A rollback keeps the groups that the deployment created.
- A leader ends 5 s after it has lost ZooKeeper, not at its first failed attempt to reconnect. It abdicates when its
  connection to the master closes, not when ZooKeeper reports that. It notices the removal of its framework after
  45 s, not at its next registration.
- The state has no `app:ID`, `group:root:VERSION` and `internal:storage:version`.
- All groups have the version of the root group, and `embed` has no effect on them. Globs in ids and sets in label
  selectors are not supported.
- There are no events for removed health checks, for refused changes and for the registration of the scheduler.
- Not served: PUT of several apps, schemas, plugins, artifacts and subscriptions below `/v2`, `/logging`, `/status`,
  `/help`, `/ui`, HEAD and OPTIONS.
"""
