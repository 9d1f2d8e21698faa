"""What several services share: HTTP, ZooKeeper sessions, packaged daemons and their flags, logs and known failures."""

from runbook._released import released_modules

released_modules(__name__)
