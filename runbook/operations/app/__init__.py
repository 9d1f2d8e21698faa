"""Deploy, revert or retire one app. Begin with `chapter`.

- `versions`: an app's versions, what differs between them, and the edits that make the parameters agree with one.
- `steps`: the return to a version, and the deletion. A deployment is that of the chapters.
"""

from runbook.operations.app.chapter import AppOperation

__all__ = ["AppOperation"]
