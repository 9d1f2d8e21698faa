"""The arguments of an operation: the base class of their model, the types of its fields, and their validation.

    class Arguments(OperationArguments):
        hosts: SlaveNames
        "The slaves to restart, in this order."
        minutes: Positive = 5
        "How long each may take."

A field without a default is required; the notebook has `""` for it. `runbook operate NAME --help` shows the fields.
"""

import math
import shlex
import shutil
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, ConfigDict, PlainValidator, ValidationError, ValidationInfo

from runbook._util.paths import STORE_HINT
from runbook.errors import ParameterError, Problem
from runbook.site.errors import STRING_HINT, record_errors
from runbook.site.roles import Role
from runbook.site.schema import BackupParameters, HostParameters, Parameters
from runbook.site.site import Site
from runbook.site.source import ParameterFile
from runbook.site.times import NotATime, read_time
from runbook.site.values import checked_path, is_public_key, refusal, shortened

NOTEBOOK = Path("notebook")
"""The file name shown in a `Problem` with a notebook's parameters."""


class OperationArguments(Parameters):
    """Base class of the `Arguments` of an operation. The string below a field is its description."""

    model_config = ConfigDict(validate_default=True, defer_build=True)


# Only for subclasses: the search for a class's source inspects all modules, which would delay every chapter.
OperationArguments.model_config["use_attribute_docstrings"] = True


@dataclass(frozen=True)
class Metavar:
    """In an `Annotated` type: what the help shows in place of a value."""

    text: str


@dataclass
class _Given(ParameterFile):
    """The context of the validators."""

    site: Site | None = None
    required: Collection[str] = ()


def validated[ArgumentsT: Parameters](
    model: type[ArgumentsT], given: Mapping[str, object], site: Site | None = None
) -> ArgumentsT:
    """Return arguments as an instance of their model. Fields that name hosts need the `site`.

    Raises ParameterError with the problems of all fields.
    """
    required = [name for name, field in model.model_fields.items() if field.is_required()]
    file = _Given(NOTEBOOK, {**dict.fromkeys(required, ""), **given}, site=site, required=required)
    try:
        arguments = model.model_validate(file.data, context=file)
    except ValidationError as error:
        record_errors(error, file, model)
    for name in required:
        if file.data[name] == "" and not file.is_refused((name,)):
            file.refuse((name,), "required parameter missing", f"set it with -p {name}=VALUE")
    if file.problems:
        raise ParameterError(map(_add_papermill_hint, file.problems))
    return arguments


def _add_papermill_hint(problem: Problem) -> Problem:
    """Return the problem with a hint to use `-r` if a string was expected: papermill's `-p` reads digits as a number.

    Quotes do not help, because the shell removes them.
    """
    if problem.hint != STRING_HINT:
        return problem
    return replace(problem, hint=f"{STRING_HINT}; with papermill, pass it with -r instead of -p")


def names_in(value: object) -> tuple[str, ...]:
    """Return the names in a list or a comma-separated string, each once."""
    words = value if isinstance(value, list | tuple) else str(value or "").split(",")
    return tuple(dict.fromkeys(filter(None, (str(word).strip() for word in words))))


def named_hosts(
    name: str, value: object, known: Sequence[HostParameters], noun: str, *, required: bool
) -> tuple[HostParameters, ...]:
    """Return the hosts that the argument `name` names. Messages call a `known` host `noun`. Raises a `refusal`."""
    names, by_name = names_in(value), {host.name: host for host in known}
    if missing := [word for word in names if word not in by_name]:
        raise refusal(f"the site has no {noun} {', '.join(missing)}", f"its {noun}s are {', '.join(by_name) or 'none'}")
    if required and not names:
        raise refusal(f"no {noun} is named", f"name at least one of {', '.join(by_name)}: -p {name}=NAME")
    return tuple(by_name[word] for word in names)


def hosts_with(role: Role | None, noun: str) -> PlainValidator:
    """Return the validator of a field that names hosts with a role, or any hosts of the site."""

    def validate_host_names(value: object, info: ValidationInfo) -> tuple[HostParameters, ...]:
        given, name = info.context, str(info.field_name)
        if not isinstance(given, _Given) or given.site is None:
            raise TypeError(f"{name} names hosts, so `validated` needs its argument `site`")
        known = given.site.having(role) if role else given.site.hosts
        return named_hosts(name, value, known, noun, required=name in given.required)

    return PlainValidator(validate_host_names)


def backup_defaults(info: ValidationInfo) -> BackupParameters:
    """In a validator: return the section `backups` of the site, or an empty one without a site."""
    if isinstance(info.context, _Given) and info.context.site is not None:
        return info.context.site.backups
    return BackupParameters()


def _check_input_file(text: str) -> str:
    if text:
        checked_path(text, is_input=True)
    return text


def _check_key_files(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return `names` unchanged. Raises a `refusal` for one that is neither a public key nor a local path."""
    for name in names:
        if not is_public_key(name):
            _check_input_file(name)
    return names


def _check_site_directory(text: str, info: ValidationInfo) -> str:
    """Return `text` unchanged. Raises a `refusal` unless it is empty or a path on this machine."""
    site = getattr(info.context, "site", None)
    if text:
        checked_path(text, site.file.parent if site else Path())
    return text


def _check_store_directory(text: str) -> str:
    if text:
        checked_path(text, hint=STORE_HINT)
    return text


def _default_to_site_store(text: str, info: ValidationInfo) -> str:
    return text or str(backup_defaults(info).store or "")


def _require_store(text: str) -> str:
    """Return the directory of the backups unchanged. Raises a `refusal` if it is empty."""
    if not text:
        hint = "name it here, or once for all commands as `backups.store` in the parameter file"
        raise refusal("the directory of the backups is not named", hint)
    return text


def one_of(choices: Collection[str], noun: str) -> BeforeValidator:
    """Return the validator of a field that has one of some words."""

    def validate(value: object) -> object:
        if not isinstance(value, str) or value not in choices:
            raise refusal(f"{shortened(repr(value))} is not a {noun}", f"use one of {', '.join(choices)}")
        return value

    return BeforeValidator(validate)


def above_zero(value: object) -> float:
    """Return a finite number above 0. Raises a `refusal`."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < math.inf:
        raise refusal(f"{shortened(repr(value))} is not a number above 0", "write a number")
    return value


def _require_not_negative(value: object, info: ValidationInfo) -> float:
    """Return a number of at least 0 unchanged. Raises a `refusal` for anything else."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not value >= 0:
        hint = f"write a number, for instance -p {info.field_name}=5"
        raise refusal(f"{shortened(repr(value))} is not a number of at least 0", hint)
    return value


def _parse_moment(value: object) -> datetime | None:
    """Return the time that a value names, by default in UTC; None if it is empty. Raises a `refusal`."""
    if not value:
        return None
    try:
        moment, _ = read_time(str(value), datetime.now(UTC), UTC)
    except NotATime as error:
        hint = error.hint or "write it in UTC, for instance 2016-05-12 14:30"
        raise refusal(shortened(error.message, 200), hint) from None
    return moment


def _parse_command(value: object) -> tuple[str, ...]:
    """Return the words of a command. Raises a `refusal` for wrong quotes, or a program that this machine lacks."""
    try:
        words = shlex.split(str(value or ""))
    except ValueError as error:
        raise refusal(str(error).lower(), "quote its words as in a shell") from None
    if words and shutil.which(words[0]) is None:
        raise refusal(f"{words[0]} is not an executable file on this machine", "name the program by its absolute path")
    return tuple(words)


HostNames = Annotated[tuple[HostParameters, ...], hosts_with(None, "host"), Metavar("HOSTS")]
"""Hosts of the site, given by their names: a list, or separated by commas."""
SlaveNames = Annotated[tuple[HostParameters, ...], hosts_with("mesos_slave", "slave"), Metavar("SLAVES")]
"""Likewise, hosts with the role mesos_slave."""
Names = Annotated[tuple[str, ...], PlainValidator(names_in), Metavar("NAMES")]
"""Any names: a list, or separated by commas."""
InputFile = Annotated[str, AfterValidator(_check_input_file), Metavar("FILE")]
"""A file on this machine, with its path unchanged; it may be empty."""
KeyFiles = Annotated[Names, AfterValidator(_check_key_files)]
"""Files on this machine, or public keys."""
SiteDirectory = Annotated[str, AfterValidator(_check_site_directory), Metavar("DIR")]
"""A directory on this machine, relative to the parameter file; it may be empty."""
StoreDirectory = Annotated[str, AfterValidator(_check_store_directory), Metavar("DIR")]
"""A directory for backups on this machine; it may be empty."""
OptionalStore = Annotated[StoreDirectory, AfterValidator(_default_to_site_store)]
"""The directory of the backups: by default `backups.store` of the site, and empty without that."""
RequiredStore = Annotated[OptionalStore, AfterValidator(_require_store)]
"""Likewise, and refused if it is empty."""
Positive = Annotated[float, PlainValidator(above_zero)]
NotNegative = Annotated[float, PlainValidator(_require_not_negative)]
Moment = Annotated[datetime | None, PlainValidator(_parse_moment), Metavar("TIME")]
"""A date with a time, or an age, by default in UTC; None if it is empty."""
LocalCommand = Annotated[tuple[str, ...], PlainValidator(_parse_command), Metavar("COMMAND")]
"""A command on this machine, quoted as in a shell; no words if it is empty."""
