"""Marathon's state in ZooKeeper, as a part of a backup."""

from runbook._released import released_modules

released_modules(__name__)
