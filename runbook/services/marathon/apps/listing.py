"""All apps of Marathon from one request, for comparing many apps at once."""

from functools import cached_property

from runbook.errors import ServiceError
from runbook.services.marathon.client import Json, Marathon
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import app_id


class AppListing(Marathon):
    """A client that answers `apps`, `find`, `compare` and `info` from the state at its first request.

    Use it only to read. If that request fails, later calls raise the same error at once.
    """

    def by_id(self) -> dict[str, App]:
        """Return all apps with their tasks, by id. Raises ServiceError."""
        if isinstance(self._listed, ServiceError):
            raise self._listed.with_traceback(None)
        return self._listed

    def apps(self) -> list[App]:
        return list(self.by_id().values())

    def find(self, name: str) -> App | None:
        app = self.by_id().get(app_id(name))
        return app and self.with_task_definitions(app)

    def info(self) -> Json:
        return self._info

    @cached_property
    def _listed(self) -> dict[str, App] | ServiceError:
        try:
            return {app["id"]: app for app in self.apps_with_tasks()}
        except ServiceError as error:
            return error

    @cached_property
    def _info(self) -> Json:
        return super().info()
