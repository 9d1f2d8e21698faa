"""`runbook init`: set up a working directory with the notebooks and parameter files of the installed package.

A file `.runbook.json` in the directory has the SHA-256 of each file as it was installed. So an upgrade replaces what is
unchanged, and keeps what the user changed.
"""

import ipaddress
import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import jinja2

from runbook import __version__
from runbook._util.hashing import sha256
from runbook._util.paths import MANIFEST, is_present
from runbook.errors import COMMAND_LINE, ParameterError, RunbookError
from runbook.site import Role, Site, editor_schema
from runbook.site.ssh_config import SshConfig, portable, read_config

FILES = Path(__file__).parent / "files"
"""The files to install. In the repository they are symbolic links to its own notebooks and parameters."""
EXAMPLE = "parameters/example.yml"
ONCE = "README.md"
"""Written only if it is missing, like `.gitignore`: both belong to the user."""
GITIGNORE = "/outputs/*\n!/outputs/README.md\n/timers/\n*.secrets/\n.ipynb_checkpoints/\n__pycache__/\n"
MEMBERS = 3
"""The number of hosts with ZooKeeper, a master and Marathon, as in the 2016 guide. Further hosts are only slaves."""


def create(
    directory: Path,
    name: str,
    hosts: Sequence[str],
    user: str | None,
    known_hosts: str | None,
    config: Path | None = None,
) -> Path:
    """Set up a working directory, and write a parameter file for the cluster `name`. Return the path of that file.

    `hosts` are addresses, or `NAME=ADDRESS`. With `config`, a configuration of OpenSSH, an address may be an alias, and
    None leaves `user` and `known_hosts` to it. Raises, before anything is written, ParameterError for refused values,
    and RunbookError if the directory is already initialized.
    """
    require_new(directory)
    path = directory / "parameters" / f"{name}.yml"
    text = parameters(name, hosts, user, known_hosts, config)
    try:
        Site.parse(text, path)
    except ParameterError as error:
        refused = [replace(item, file=COMMAND_LINE, line=0) if item.file == path else item for item in error.problems]
        raise ParameterError(refused) from error
    if path.exists() or (FILES / "parameters" / path.name).exists():
        raise RunbookError(f"{path}: the name is taken", "choose another --name")
    upgrade(directory)
    path.write_text(text, encoding="utf-8")
    return path


def require_new(directory: Path) -> None:
    """Raise RunbookError if a directory is already initialized."""
    if (directory / MANIFEST).exists():
        hint = f"run: runbook init --upgrade {shlex.quote(str(directory))}"
        raise RunbookError(f"{directory}: already initialized", hint)


def require_existing(directory: Path) -> None:
    """Raise RunbookError if a directory has nothing of a working directory."""
    if not any((directory / name).exists() for name in (MANIFEST, "notebooks", "parameters")):
        hint = f"correct the path; to create one there, run: runbook init {shlex.quote(str(directory))}"
        raise RunbookError(f"{directory}: not a working directory", hint)


def upgrade(directory: Path) -> list[str]:
    """Install this version's notebooks, examples and schema. Return a line for each user's copy that was renamed.

    If a file that the user changed has a newer version, the user's copy is renamed to `changed-NAME`; otherwise it is
    left alone. Parameter files of the user and records are never touched.
    """
    installed = _read_installed_hashes(directory)
    notes, hashes = [], {}
    for source in _list_source_files():
        name = source.relative_to(FILES).as_posix()
        content, target = _read_for_install(source), directory / name
        hashes[name] = sha256(content)
        if is_present(target):
            current = sha256(target.read_bytes())
            if current == hashes[name] or installed.get(name) == hashes[name]:
                continue
            if current != installed.get(name):
                kept = _find_free_name(target)
                target.rename(kept)
                notes.append(f"{target}: you changed this file; your version is {kept.name}")
        _write_file(target, content)
    for name, content in ((ONCE, (FILES / ONCE).read_bytes()), (".gitignore", GITIGNORE.encode())):
        if not (directory / name).exists():
            _write_file(directory / name, content)
    _write_file(directory / "parameters" / editor_schema.NAME, editor_schema.SOURCE.read_bytes())
    manifest = {"version": __version__, "files": hashes}
    _write_file(directory / MANIFEST, f"{json.dumps(manifest, indent=2)}\n".encode())
    return notes


def is_example(path: Path) -> bool:
    """Return whether a file is the example of a parameter file as `init` has installed it. Raises RunbookError."""
    if path.name != Path(EXAMPLE).name or not path.is_file():
        return False
    versions = (
        sha256(_read_for_install(FILES / EXAMPLE)),
        _read_installed_hashes(path.absolute().parent.parent).get(EXAMPLE),
    )
    return sha256(path.read_bytes()) in versions


def parameters(
    name: str, hosts: Sequence[str], user: str | None, known_hosts: str | None, config: Path | None = None
) -> str:
    """Return the text of a commented parameter file. The arguments are those of `create`."""
    openssh = read_config(config) if config else None
    configured = openssh.user_of(text.rpartition("=")[2] for text in hosts) if openssh else None
    environment = jinja2.Environment(undefined=jinja2.StrictUndefined, keep_trailing_newline=True, autoescape=False)
    environment.filters["yaml"] = _format_yaml_scalar
    template = environment.from_string((Path(__file__).parent / "site.yml.j2").read_text(encoding="utf-8"))
    return editor_schema.COMMENT + template.render(
        name=name,
        config=config and portable(config),
        user=user or (None if configured else "root"),
        sudo=(user or configured or "root") != "root",
        known_hosts=known_hosts,
        hosts=list(_assign_roles(hosts, openssh)),
        single=len(hosts) < MEMBERS,
        uploads=_extract_upload_sections((FILES / EXAMPLE).read_text(encoding="utf-8")),
    )


def _assign_roles(given: Sequence[str], openssh: SshConfig | None) -> Iterator[dict[str, Any]]:
    """Yield each host's name, address, alias and roles for a new parameter file.

    All are slaves. The first `MEMBERS`, or one if there are fewer, are members too. The first has the registry.
    """
    members = MEMBERS if len(given) >= MEMBERS else 1
    for position, text in enumerate(given, 1):
        name, _, typed = text.rpartition("=")
        address, alias = openssh.locate(typed) if openssh else (typed, None)
        roles: list[Role] = ["zookeeper", "mesos_master", "marathon"] if position <= members else []
        roles += ["mesos_slave", "docker"]
        roles += ["registry", "registry_web"] if position == 1 else []
        yield {"name": name or _derive_host_name(typed, position), "address": address, "alias": alias, "roles": roles}


def _derive_host_name(address: str, position: int) -> str:
    """Return a name for a host: the first part of its host name, or its position."""
    try:
        ipaddress.ip_address(address)
    except ValueError:
        return address.partition(".")[0].lower()
    return f"node{position}"


def _extract_upload_sections(example: str) -> str:
    """Return the sections `images` and `artifacts` of the example, with their comments."""
    start = re.search(r"^(#.*\n)+images:", example, re.MULTILINE)
    end = re.search(r"^(#.*\n)+apps:", example, re.MULTILINE)
    assert start is not None
    assert end is not None
    return f"{example[start.start() : end.start()].rstrip()}\n"


def _format_yaml_scalar(value: str) -> str:
    """Return a string as YAML, in quotes if it could be read as something else."""
    plain = re.fullmatch(r"[A-Za-z~/][\w./@~-]*|\d+(\.\d+){3}", value, re.ASCII)
    return value if plain and value.lower() not in ("~", "null", "true", "false") else json.dumps(value)


def _list_source_files() -> list[Path]:
    """Return the files that an upgrade replaces. The texts beside translated notebooks are only for translators."""
    directories = (path for path in FILES.iterdir() if path.is_dir())
    paths = (path for directory in directories for path in directory.rglob("*") if path.is_file())
    notebooks = FILES / "notebooks"
    installed = (path for path in paths if path.suffix == ".ipynb" or not path.is_relative_to(notebooks))
    return sorted(path for path in installed if ".ipynb_checkpoints" not in path.parts)


def _read_for_install(source: Path) -> bytes:
    """Return a file as it is installed. A working directory has no docs/, so links there become text."""
    content = source.read_bytes()
    if source.suffix != ".md":
        return content
    return re.sub(rb"\[([^][]+)\]\(\.\./(docs/[^)#]+)[^)]*\)", rb"\1 (`\2` in the repository)", content)


def _read_installed_hashes(directory: Path) -> Mapping[str, str]:
    """Return the SHA-256 of each file as it was installed; none if the directory was not set up by `init`."""
    path = directory / MANIFEST
    try:
        files: Mapping[str, str] = json.loads(path.read_text(encoding="utf-8"))["files"]
    except FileNotFoundError:
        return {}
    except (LookupError, TypeError, ValueError) as error:
        raise RunbookError(f"{path}: damaged: {error!r}", "remove it, then run the command again") from error
    return files


def _find_free_name(path: Path) -> Path:
    """Return the first free name `changed-NAME`, `changed-2-NAME`, … A rollout does not run notebooks of such names."""
    names = ["changed-", *(f"changed-{number}-" for number in range(2, 1000))]
    return next(kept for name in names if not (kept := path.with_name(f"{name}{path.name}")).exists())


def _write_file(path: Path, content: bytes) -> None:
    """Write a file, with any missing directories. Raises RunbookError."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    except OSError as error:
        raise RunbookError(f"{path}: cannot be written: {error.strerror}", "choose another directory") from error
