"""The containers of `Site.apps` and `Site.approvals`, in which the lookups of earlier releases work."""

from __future__ import annotations

from typing import Any


class AppsByKey(dict[str, Any]):
    """Apps by their ids without the leading slash. A lookup may have the slash, as the key in the file may."""

    def __contains__(self, key: object) -> bool:
        return super().__contains__(_without_slash(key))

    def __getitem__(self, key: str) -> Any:
        return super().__getitem__(_without_slash(key))

    def get(self, key: str, default: Any = None, /) -> Any:
        return super().get(_without_slash(key), default)


def _without_slash(key: Any) -> Any:
    return key.removeprefix("/") if isinstance(key, str) else key


class SiteApprovals(tuple[Any, ...]):
    """Approvals, which once were names of gates.

    `NAME in approvals` is true only for an approval without limits, because such a caller checks none.
    """

    def __contains__(self, item: object) -> bool:
        if not isinstance(item, str):
            return super().__contains__(item)
        unlimited = (approval for approval in self if not (approval.until or approval.hosts or approval.plan))
        return any(approval.gate == item for approval in unlimited)
