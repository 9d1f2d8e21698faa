"""The settings that histories change: where each is on a host, and which field of `Parameters` names it."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from .model import MASTER, RESOURCES, SLAVE, ZOO_CFG, ZOOKEEPER


@dataclass(frozen=True)
class Setting:
    """A key of zoo.cfg or a flag. A number in `form` makes its value.

    `field` is empty if no parameter file names the setting. `is_line`: the operator can delete it from that file.
    """

    daemon: str
    name: str
    field: str = ""
    form: str = "{}"
    is_line: bool = False

    @property
    def path(self) -> str:
        return ZOO_CFG if self.daemon == ZOOKEEPER else f"/etc/{self.daemon}/{self.name}"

    def read(self, files: Mapping[str, str]) -> str | None:
        """Return the value in the files of a host or a process; None if it is not set."""
        if self.daemon == ZOOKEEPER:
            return next(reversed(re.findall(rf"(?m)^{self.name}=(.*)", files[ZOO_CFG])), None)
        return files[self.path].strip() if self.path in files else None

    def edit(self, files: Mapping[str, str], number: int) -> str:
        """Return the content of its file with another value."""
        value = self.form.format(number)
        if self.daemon != ZOOKEEPER:
            return f"{value}\n"
        line = f"{self.name}={value}\n"
        text, count = re.subn(rf"(?m)^{self.name}=.*\n", line, files[ZOO_CFG])
        return text if count else text + line


SETTINGS = {
    setting.name: setting
    for setting in (
        Setting(ZOOKEEPER, "syncLimit", "sync_limit"),
        Setting(ZOOKEEPER, "maxClientCnxns", "connections", is_line=True),
        Setting(ZOOKEEPER, "autopurge.purgeInterval"),
        Setting(MASTER, "cluster", "cluster", "c{}"),
        Setting(MASTER, "offer_timeout", "offer_timeout", "{}mins", is_line=True),
        Setting(MASTER, "logbufsecs"),
        Setting(SLAVE, "executor_registration_timeout", "timeout", "{}mins"),
        Setting(SLAVE, "gc_delay", "gc_delay", "{}mins", is_line=True),
        Setting(SLAVE, "disk_watch_interval", form="{}mins"),
        Setting(SLAVE, RESOURCES.rpartition("/")[2], "cpus"),
    )
}


def select_settings(daemon: str) -> list[Setting]:
    """Return those of a daemon: one that is always named, a line, one that is never named, and any others."""
    return [setting for setting in SETTINGS.values() if setting.daemon == daemon]
