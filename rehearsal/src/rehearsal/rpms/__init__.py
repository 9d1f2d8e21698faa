"""The RPM repository of a lab, which the nodes have as the yum repository `lab`.

To add a package, add a directory here with the package's name, a spec file and its sources. Packages are built in a
container of the node image, and rebuilt only when their content or the image changes.

- Every `*.spec` in the directory is built. Scriptlets are plain sh, and %{_unitdir} is systemd's unit directory.
- If `Source1: mesos.tar` names no file in the directory, that source is an archive of the double `mesos`.
- A spec in the subdirectory `later` replaces the one of its name in a lab with the later releases.
- A file `debs` lists Debian packages, one per line, which are unpacked into %{_sourcedir}/debs. This way, an RPM can
  install Debian's binaries in the places that they have on CentOS.
"""

import hashlib
import json
import os
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from docker.models.containers import Container

from rehearsal.archive import Entry, digest, pack, tree
from rehearsal.directory import LabDirectory
from rehearsal.engine import Engine, Progress, execute, last_lines
from rehearsal.errors import LabError
from rehearsal.programs import Programs

RECIPES = Path(__file__).parent
DOUBLES = RECIPES.parent / "doubles"
MOUNT = "/opt/lab-repo"
"""The directory of the lab's packages, on the nodes (read-only) and in the builder container."""

NOT_IN_REPOSITORY = ("marathon",)
"""Packages that yum does not find, because the document installs them from a file (4.1)."""

RELEASES = ("document", "later")
"""The releases that the doubles imitate: Mesos 0.28.0 and Marathon 1.1.1, or 1.11.0 and 1.8.222."""

LABEL = "runbook.lab.builder"

DEFINES = ["debug_package %{nil}", "__os_install_post %{nil}", "_build_id_links none", "_binary_payload w1.zstdio"]
"""Macros for rpmbuild that turn off debug packages, stripping, links to build ids and slow compression."""


@dataclass(frozen=True)
class Package:
    """An RPM of the repository. `version` is version-release, as `yum list` shows it."""

    name: str
    version: str
    arch: str
    file: Path
    sha256: str


@dataclass(frozen=True)
class PackageRecipe:
    """A spec file with its sources by name, and the Debian packages that it uses."""

    name: str
    spec: bytes
    sources: dict[str, bytes]
    debs: tuple[str, ...]

    @classmethod
    def read(cls, spec: Path) -> PackageRecipe:
        """Read a spec file and its sources. Raises LabError if a source is missing."""
        sources = {}
        for name in re.findall(r"^Source\d*:\s*(\S+)", spec.read_text(encoding="utf-8"), re.MULTILINE):
            file, double = spec.parent / name, DOUBLES / name.removesuffix(".tar")
            if file.is_file():
                sources[file.name] = file.read_bytes()
            elif name.endswith(".tar") and double.is_dir():
                sources[name] = pack({f"{double.name}/{path}": entry for path, entry in tree(double).items()})
            else:
                raise LabError(
                    f"{spec}: source {name} is missing", f"add it to {spec.parent}, or a double to {DOUBLES}"
                )
        debs = spec.parent / "debs"
        names = tuple(debs.read_text(encoding="utf-8").split()) if debs.exists() else ()
        return cls(spec.stem, spec.read_bytes(), sources, names)

    def with_gzip(self) -> PackageRecipe:
        """Return the recipe of the same package for an rpm before 4.14, which lacks the faster zstd."""
        return replace(self, spec=b"%define _binary_payload w1.gzdio\n" + self.spec)

    def key(self, image: str) -> str:
        """Return a name that identifies the packages built from this recipe in the node image `image`."""
        inputs = [image.encode(), self.spec, *(name.encode() for name in self.debs)]
        for name, content in sorted(self.sources.items()):
            inputs += [name.encode(), content]
        return f"{self.name}-{digest(inputs)}"


def recipes(releases: str = RELEASES[0]) -> tuple[PackageRecipe, ...]:
    """Return all recipes of a lab with these releases. Raises LabError if they are not in `RELEASES`."""
    if releases not in RELEASES:
        raise LabError(f"there are no releases {releases!r}", f"use {' or '.join(RELEASES)}")
    specs = {
        spec.name: spec for pattern in ("*", f"*/{releases}") for spec in sorted(RECIPES.glob(f"{pattern}/*.spec"))
    }
    return tuple(map(PackageRecipe.read, specs.values()))


def ensure(
    engine: Engine,
    image: str,
    directory: LabDirectory,
    replacements: Path | None,
    progress: Progress,
    releases: str = RELEASES[0],
) -> tuple[Package, ...]:
    """Update the lab's repository and return its packages. Running nodes see the change within a second.

    `image` is the tag of the node image. RPMs in the directory `replacements` are added, and replace the lab's packages
    of the same names. Raises LabError.
    """
    programs, own = Programs(replacements), recipes(releases)
    if programs.system:  # rpm may be among them
        own = tuple(recipe.with_gzip() for recipe in own)
    current = {recipe.key(image): recipe for recipe in own}
    given = programs.rpms
    name = digest([key.encode() for key in (*current, *NOT_IN_REPOSITORY)] + [path.read_bytes() for path in given])
    target = directory.packages / "sets" / name
    if not (target / "index.json").exists():
        with _builder(engine, image, directory) as builder:
            for key, recipe in current.items():
                if not (directory.packages / "built" / key).exists():
                    progress(f"building the package {recipe.name}")
                    _build(builder, key, recipe)
            progress("creating the package repository")
            _assemble(builder, target, [directory.packages / "built" / key for key in current], given)
    _link(directory.packages / "current", Path("sets") / name)
    _remove_outdated(directory, built=set(current), sets={name})
    return _read(directory.packages / "current")


def download(engine: Engine, image: str, directory: LabDirectory, script: str, progress: Progress) -> str:
    """Return a directory, as the nodes see it, with the Debian packages that `script` writes to its working directory.

    The script runs once for the node image `image`, in a container of it that reaches Debian's mirror. Raises LabError.
    """
    name = f"debs/{digest([image.encode(), script.encode()])}"
    if not (directory.packages / name).exists():
        progress("downloading Debian's packages")
        with _builder(engine, image, directory) as builder:
            begin = f"rm -rf {MOUNT}/debs; mkdir -p {MOUNT}/debs/part; cd {MOUNT}/debs/part"
            _run(builder, f"{begin}\n{script}\nmv {MOUNT}/debs/part {MOUNT}/{name}", "download Debian's packages")
    return f"{MOUNT}/{name}"


def remove(directory: LabDirectory) -> None:
    """Remove all packages of the lab."""
    shutil.rmtree(directory.packages, ignore_errors=True)


@contextmanager
def _builder(engine: Engine, image: str, directory: LabDirectory) -> Iterator[Container]:
    """Run a temporary container of the node image, with the lab's packages and the network of this machine."""
    (directory.packages / "built").mkdir(parents=True, exist_ok=True)
    (directory.packages / "sets").mkdir(exist_ok=True)
    for stale in engine.client.containers.list(all=True, filters={"label": f"{LABEL}={directory.id}"}):
        stale.remove(force=True)
    container = engine.client.containers.run(
        image,
        ["sleep", "infinity"],
        detach=True,
        init=True,
        network_mode="host",
        labels={LABEL: directory.id},
        volumes={str(directory.packages): {"bind": MOUNT, "mode": "rw"}},
    )
    try:
        yield container
        _run(container, f"chown -R {os.getuid()}:{os.getgid()} {MOUNT}", "change the owner of the packages")
    finally:
        container.remove(force=True)


def _run(container: Container, script: str, purpose: str) -> str:
    """Run a script in a container and return its standard output. Raises LabError if the script fails.

    `purpose` completes the message `could not …`. Output on standard error is no failure: rpm also writes there on
    success.
    """
    result = execute(container, ["/bin/sh", "-euc", script])
    if result.status != 0:
        raise LabError(f"could not {purpose}:\n{last_lines(result.stdout + result.stderr, 12)}")
    return result.stdout


def _build(builder: Container, key: str, recipe: PackageRecipe) -> None:
    top = f"/root/{key}"
    files = {f"{top}/SPECS/{recipe.name}.spec": Entry(recipe.spec, 0o644)}
    for name, content in recipe.sources.items():
        files[f"{top}/SOURCES/{name}"] = Entry(content, 0o644)
    builder.put_archive("/", pack(files))
    if recipe.debs:
        script = f"""
            mkdir -p {top}/SOURCES/debs {top}/download
            cd {top}/download
            [ -e /var/lib/apt/lists/lock ] || apt-get update -q
            apt-get download -q {" ".join(recipe.debs)}
            for deb in *.deb; do dpkg-deb -x "$deb" {top}/SOURCES/debs; done
        """
        _run(builder, script, f"download Debian packages for {recipe.name}")
    defines = " ".join(f"--define '{define}'" for define in [f"_topdir {top}", *DEFINES])
    script = f"""
        rpmbuild -bb --quiet {defines} {top}/SPECS/{recipe.name}.spec
        rm -rf {MOUNT}/built/{key}.part
        mkdir {MOUNT}/built/{key}.part
        mv {top}/RPMS/*/*.rpm {MOUNT}/built/{key}.part
        mv {MOUNT}/built/{key}.part {MOUNT}/built/{key}
    """
    _run(builder, script, f"build the package {recipe.name}")


def _assemble(builder: Container, target: Path, built: Sequence[Path], given: Sequence[Path]) -> None:
    """Create the repository `target` from the `given` RPMs and those in the directories `built`.

    A given RPM replaces the built one of the same package name.
    """
    part = target.with_name(f"{target.name}.part")
    shutil.rmtree(part, ignore_errors=True)
    part.mkdir(parents=True)
    inside = f"{MOUNT}/sets/{part.name}"
    for path in given:
        shutil.copy(path, part)
    replaced = {package.name for package in _query(builder, part, inside)}
    for directory in built:
        for package in _query(builder, directory, f"{MOUNT}/built/{directory.name}"):
            if package.name not in replaced:
                shutil.copy(package.file, part)
    packages = _query(builder, part, inside)
    excludes = " ".join(f"--excludes '{name}-*.rpm'" for name in NOT_IN_REPOSITORY)
    _run(builder, f"createrepo_c --quiet {excludes} {inside}", "create the package repository")
    index = [{**asdict(package), "file": package.file.name} for package in packages]
    (part / "index.json").write_text(json.dumps(index, indent=2) + "\n", encoding="utf-8")
    part.rename(target)


def _query(builder: Container, directory: Path, inside: str) -> list[Package]:
    """Return the RPMs in `directory`. `inside` is the path of that directory in the builder container."""
    files = sorted(directory.glob("*.rpm"))
    if not files:
        return []
    format = "%{NAME} %{VERSION}-%{RELEASE} %{ARCH}\\n"
    names = " ".join(f"'{inside}/{file.name}'" for file in files)
    output = _run(builder, f"rpm -qp --nosignature --qf '{format}' {names}", "read the packages")
    packages = []
    for line, file in zip(output.splitlines(), files, strict=True):
        name, version, arch = line.split()
        packages.append(Package(name, version, arch, file, hashlib.sha256(file.read_bytes()).hexdigest()))
    return packages


def _read(repository: Path) -> tuple[Package, ...]:
    index = json.loads((repository / "index.json").read_text(encoding="utf-8"))
    return tuple(Package(**{**entry, "file": repository / entry["file"]}) for entry in index)


def _link(link: Path, target: Path) -> None:
    """Make `link` point to `target`, atomically."""
    if link.is_symlink() and link.readlink() == target:
        return
    new = link.with_name(f".{link.name}")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)


def _remove_outdated(directory: LabDirectory, *, built: set[str], sets: set[str]) -> None:
    for parent, kept in ((directory.packages / "built", built), (directory.packages / "sets", sets)):
        for path in parent.iterdir():
            if path.name not in kept:
                shutil.rmtree(path)
