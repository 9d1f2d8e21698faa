"""What several services share: HTTP, ZooKeeper sessions, packaged daemons and their flags, logs and known failures.

Begin with `daemon`, the way from a setting to a restart.
"""
