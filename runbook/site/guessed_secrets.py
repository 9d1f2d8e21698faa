"""Values of `flags` and `settings` that look like secrets. A guess refuses no file: it masks the value, and warns."""

import operator
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from runbook.secrets import MASK
from runbook.site.declared import DECLARED_IN, DaemonRole
from runbook.site.declared_rules import SETTING_RULES
from runbook.site.schema import SiteParameters
from runbook.site.source import Location, as_location
lazy from runbook.secrets.recognition import register_guessed  # compiles patterns that most sites do not need


@dataclass(frozen=True)
class GuessedSecret:
    """The setting `name` of a daemon, in the `flags` or `settings` at `section`."""

    role: DaemonRole
    section: Location
    name: str
    value: Any

    @property
    def warning(self) -> tuple[Location, str, str]:
        """The place, the message and the hint."""
        hint = f"if it is one, change it; then {SETTING_RULES[self.role].locate_secret(self.name)}"
        return (*self.section, self.name), "looks like a secret, and is masked in output and records", hint

    def register(self) -> None:
        """Register the value as a secret, so that this process masks it in every output."""
        register_guessed(self.name, self.value)

    def mask_in(self, parameters: Any) -> None:
        """Replace the value by `MASK` in `parameters`, the dumped data of a site, in place."""
        for key in self.section:
            parameters = parameters[key]
        parameters[self.name] = MASK


def guessed_secrets(site: SiteParameters) -> Iterator[GuessedSecret]:
    """Yield each setting of the site and of its hosts that looks like a secret."""
    for role, (of_site, of_host) in DECLARED_IN.items():
        sections = {as_location(of_site): site.value(of_site)}
        for position, settings in enumerate(map(operator.attrgetter(of_host), site.hosts)):
            if settings:
                sections["hosts", position, *as_location(of_host)] = settings
        for section, settings in sections.items():
            for name, value in settings.items():
                if SETTING_RULES[role].looks_secret(name, value):
                    yield GuessedSecret(role, section, name, value)
