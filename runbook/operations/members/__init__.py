"""Add, remove and replace hosts: the difference between two parameter files of one cluster. Begin with `chapter`.

- `transition`: what joins and leaves, in which order, and which changes are refused.
- `ensemble`: change the members of ZooKeeper, one at a time.
- `masters`: count the voters of the replicated log.
- `steps`: keep a member that left from coming back.
- `chapter`: the methods of the notebook `change_members`.
"""

from runbook.operations.members.chapter import ChangeMembers

__all__ = ["ChangeMembers"]
