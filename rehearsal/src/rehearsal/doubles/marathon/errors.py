"""Errors for requests that Marathon refuses, with the HTTP status and body of the answer."""

from collections.abc import Iterable

from ..common.http import Json
from ..common.releases import LATER

Violation = tuple[str, str]
"""A broken rule: the path of a field, such as `/id`, and the error."""


class Refused(Exception):
    """A request that is answered with an error.

    `thrown` is true if Marathon makes the answer from an exception. Such an answer has another Content-Type.
    """

    def __init__(self, status: int, body: Json, *, thrown: bool = True) -> None:
        super().__init__(body["message"])
        self.status = status
        self.body = body
        self.thrown = thrown


def malformed(path: str, error: str) -> Refused:
    """Return the error for a JSON field of the wrong type or form. `path` names the field, such as `/id`."""
    return Refused(422 if LATER else 400, {"message": "Invalid JSON", "details": [{"path": path, "errors": [error]}]})


def refuse_invalid(violations: Iterable[Violation], *, thrown: bool = True) -> None:
    """Raise Refused with all violations, if there are any."""
    errors: dict[str, list[str]] = {}
    for path, error in dict.fromkeys(violations):
        errors.setdefault(path, []).append(error)
    if errors:
        details = [{"path": path, "errors": texts} for path, texts in errors.items()]
        raise Refused(422, {"message": "Object is not valid", "details": details}, thrown=thrown)


def unknown_app(app_id: str, version: str | None = None, *, thrown: bool = False) -> Refused:
    text = f"App '{app_id}' does not exist" + (f" in version {version}" if version else "")
    return Refused(404, {"message": text}, thrown=thrown)


def unknown_group(group_id: str, *, thrown: bool = False) -> Refused:
    return Refused(404, {"message": f"Group '{group_id}' does not exist"}, thrown=thrown)
