"""The selection of parts and items to which a backup or a restore is limited."""

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class BackupSelection:
    """The parts that were named, and the things within them. Without any it selects everything.

    parts: names of whole parts, such as `database` or `znodes`.
    apps: ids of apps, with the leading slash, for the part `apps`.
    images: `REPOSITORY` or `REPOSITORY:TAG`, for the part `registry`.
    hosts: names of hosts, for the part `configuration`.
    data: ids of apps, for the part `data`. A backup saves them even if they are excluded.
    lock_tables: whether the dump may make writers wait, which tables other than InnoDB need.
    databases: names of databases, for the part `database`.
    tables: `DATABASE.TABLE`, for the part `database`.
    znodes: paths of other programs' trees, for the part `znodes`.

    A part that is selected and whose tuple is empty takes all that it has.
    """

    parts: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()
    images: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    data: tuple[str, ...] = ()
    lock_tables: bool = False
    databases: tuple[str, ...] = ()
    tables: tuple[str, ...] = ()
    znodes: tuple[str, ...] = ()

    @classmethod
    def of(cls, parts: Mapping[str, tuple[str, ...]]) -> BackupSelection:
        """Return the selection of these parts, each limited to its names as in `within`, if it has any."""
        in_mysql = parts.get("database", ())
        return cls(
            parts=tuple(part for part, names in parts.items() if not names),
            apps=parts.get("apps", ()),
            images=parts.get("registry", ()),
            hosts=parts.get("configuration", ()),
            data=parts.get("data", ()),
            databases=tuple(name for name in in_mysql if "." not in name),
            tables=tuple(name for name in in_mysql if "." in name),
            znodes=parts.get("znodes", ()),
        )

    @property
    def options(self) -> str:
        """The options of `runbook restore` that select the same, quoted for a shell."""
        values = {
            "--only": self.parts,
            "--apps": self.apps,
            "--images": self.images,
            "--hosts": self.hosts,
            "--data": self.data,
            "--databases": self.databases,
            "--tables": self.tables,
            "--znodes": self.znodes,
        }
        return " ".join(shlex.join([option, ",".join(names)]) for option, names in values.items() if names)

    @property
    def within(self) -> dict[str, tuple[str, ...]]:
        """For each part that is limited to some of its items, the names that were given."""
        names = {
            "apps": self.apps,
            "registry": self.images,
            "configuration": self.hosts,
            "data": self.data,
            "database": self.databases + self.tables,
            "znodes": self.znodes,
        }
        return {part: given for part, given in names.items() if given}

    @property
    def named(self) -> frozenset[str]:
        """The parts selected by name, or through an option such as `--apps` or `--tables`."""
        return frozenset(self.parts).union(self.within)

    def selects(self, part: str, item: str) -> bool:
        if part not in self.within:
            return True
        kind, _, name = item.partition(" ")
        if part == "database":
            if kind == "database":
                return name in self.databases
            return name in self.tables or any(name.startswith(f"{database}.") for database in self.databases)
        if part == "registry" and re.split("[:@]", name)[0] in self.images:
            return True
        return name in self.within[part]
