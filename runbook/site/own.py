"""The parameters of a user's own chapters: a section below `own`, validated by the author's model."""

from dataclasses import dataclass
from typing import Protocol, Self, overload

from runbook.site.schema import Parameters
from runbook.site.site import Site


class _OnSite(Protocol):
    site: Site


@dataclass(frozen=True)
class OwnSection[Model: Parameters]:
    """Declares, as a class attribute of a chapter, that `model` describes `own.NAME` in the parameter file.

    On an open chapter the attribute is the validated section. A rollout validates it before its first chapter runs.
    """

    name: str
    model: type[Model]

    def __post_init__(self) -> None:
        if not issubclass(self.model, Parameters):
            raise TypeError(f"{self.model.__name__} must be a subclass of Parameters, which refuses unknown keys")

    @overload
    def __get__(self, chapter: None, kind: type) -> Self: ...
    @overload
    def __get__(self, chapter: _OnSite, kind: type) -> Model: ...
    def __get__(self, chapter: _OnSite | None, kind: type) -> Self | Model:
        return self if chapter is None else self.of(chapter.site)

    def of(self, site: Site) -> Model:
        """Return the section of a site. Raises ParameterError (`Site.own_section`)."""
        return site.own_section(self.name, self.model)


def sections_of(kind: type) -> list[OwnSection[Parameters]]:
    """Return the sections that a class and its bases declare."""
    return [value for base in kind.__mro__ for value in vars(base).values() if isinstance(value, OwnSection)]
