"""One `apply` of a cluster at a time: a file on each of its hosts, and files on this machine. Begin with `lock`.

- `cluster_lock` decides which hosts must be locked, and `host_lock` holds one of them over SSH.
- `lock_files` locks the files on this machine in sorted order without waiting. They also tell `plan` and the kernels
  who is applying, without a login. A rollout identifies itself to its kernels in RUNBOOK_LOCK.
- A `Holder` identifies its process even if the id is reused.
"""
