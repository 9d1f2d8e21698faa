"""One `apply` of a cluster at a time: files on this machine, and a znode in its ensemble. Begin with `lock`.

- The files are locked in sorted order without waiting, and all are released if one is held. A host given by name has
  a file for the name and one for each of its addresses. A gateway is not part of the cluster's identity.
- A rollout identifies itself to its kernels in RUNBOOK_LOCK. Each kernel checks that this process runs, and that the
  files of all its hosts name it.
- A `Holder` identifies its process even if the id is reused. So the znode of a killed process on this machine is
  removed at once. For one on another machine, the apply waits for the session timeout.
- An ensemble that does not respond is asked again after 10 s at the earliest.
- To exclude an apply of the first release, an apply also takes /run/lock/runbook-SITE.lock in shared mode, and the
  znode /runbook/lock-SITE unless `zookeeper.lock_path` is changed.
"""
