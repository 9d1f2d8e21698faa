"""A double of Marathon 1.1.1.

It uses Mesos only through the scheduler HTTP API, so it also runs with a real Mesos 0.28.0 (Marathon 1.1.1 uses
libmesos instead). Instances elect a leader through `/marathon/leader` and forward requests to it. The state is in
ZooKeeper below `/marathon/state`, under Marathon's names, but in JSON where Marathon writes protobuf. It is made for
tens of tasks.

- `daemon`: the program, with `flags`, `web` (HTTP) and `zk` (election and state)
- `api`: the REST API, with `events`, the event bus
- `scheduler`: the state of the leader and what follows from it, with `deployments`, `tasks`, `health` and `mesos`
- `apps`: app definitions with defaults, validation and updates

Not implemented and refused: groups, COMMAND and HTTPS health checks, persistent volumes, IP per task, event callbacks,
plugins and HTTPS, and LIKE and UNLIKE without a valid expression.

Differences from 1.1.1 that it does not report:

- It accepts what 1.1.1 refuses: a port given twice, empty or other resource roles, `type` MESOS with `docker`, the
  network USER, protocols other than tcp and udp, ill-named port definitions, an app below an app, bad label selectors.
- Answers have no text form of tasks, no headers against caching, and a relative `Location`. Dependencies are made
  absolute, but order nothing. Globs in ids and sets in label selectors are not supported.
- There are no events for added or removed health checks and for the registration of the scheduler. Only the root group
  exists.
- Not served: PUT of several apps, schemas, plugins, artifacts and subscriptions below `/v2`, `/logging`, `/status`,
  `/help`, `/ui`, HEAD and OPTIONS.
"""
