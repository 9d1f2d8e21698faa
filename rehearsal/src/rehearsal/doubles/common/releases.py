"""Which releases the doubles imitate: those of the document, or with `REHEARSAL_RELEASES=later` two later ones.

The later releases differ only in what runbook relies on. All other answers keep the form of the document's releases.
What is marked "recorded" is compared with the real programs' answers (`test_…_later_recorded.py`); the rest was read.

| Mesos 1.11.0 | source |
| --- | --- |
| the slave and its logs are named mesos-agent, and it needs `--work_dir` | `support/packaging`, `src/slave/flags.cpp` |
| flags say `agent`; one that is given by its old name is reported by that name | recorded |
| a standby redirects requests for the state | recorded |
| a standby answers 503 without a leader | `src/master/http.cpp` |
| the elected master does not log its own name, and recovers `agents from the registry` | `src/master/master.cpp` |
| DEACTIVATE_AGENT, DRAIN_AGENT and REACTIVATE_AGENT | recorded |
| the registry keeps their effect | `src/master/http.cpp` |
| the name of a Docker container lacks the id of the slave | `src/slave/containerizer/docker.hpp` |
| a new slave removes the containers of the one before it | `src/slave/containerizer/docker.cpp` |
| a slave keeps its id after missed pings, and after a reboot | `src/master/master.cpp`, `src/slave/slave.cpp` |

| Marathon 1.8.222 | source |
| --- | --- |
| the election is a latch of Curator below `leader-curator` | recorded |
| apps have `networks`; tasks have a state and other ids, and a failed one stays listed | recorded |
| a leader ends when it abdicates or loses the master | recorded |
| a standby redirects the event stream | recorded |
| a standby answers 502 without a leader | `LeaderProxyFilter.scala` |
| a standby adds no Content-Type, and answers 504 if the leader is silent | `api/forwarder` |
| an app may depend on any other, and bridged apps may share a service port | `AppDefinition.scala`, `Group.scala` |
| it runs as the user marathon, with the variables in /etc/default/marathon only | `tools/packager` |

In the later Marathon, a killed task does not lock its app, a deployment waits for all health checks, and credentials
in `--zk` are used. It stays the leader while its connection to ZooKeeper is interrupted.
Its double has no pods and no health checks by Mesos, and keeps the store of 1.1.1.
"""

import os

LATER = os.environ.get("REHEARSAL_RELEASES") == "later"

MESOS = "1.11.0" if LATER else "0.28.0"
MARATHON = "1.8.222" if LATER else "1.1.1"
