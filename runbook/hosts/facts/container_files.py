"""Files inside containers, and the content of a registry's directory.

Sources: those of `docker.py`; `registry/storage/paths.go` of distribution.
"""

import base64
import io
import re
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from runbook._util.shell_text import sh
from runbook.hosts.facts.docker import LEAVE_STOPPED, DockerFact
from runbook.hosts.facts.fact import Fetched, Missing, SingleFact, Unknown
from runbook.hosts.facts.paths import FILE_SYSTEM, LARGEST


@dataclass(frozen=True)
class ContainerText:
    """The text of a file in a container. It may contain secrets."""

    text: str = field(repr=False)


@dataclass(frozen=True)
class ContainerFile(SingleFact[ContainerText]):
    """A small text file in a container. Unknown if it does not exist."""

    id: str
    path: str

    program = DockerFact.program
    # `docker cp` also reads a container that is stopped, or has no `head`. It prints a tar archive.
    script = sh(t"""{LEAVE_STOPPED}\
text=$(docker exec "$1" head -v -c {LARGEST} "$2" 2>/dev/null) && {{ printf '%s\\n' "$text"; exit; }}
docker cp -L "$1:$2" - | base64""")
    seconds = 60

    def read(self, fetched: Fetched) -> ContainerText:
        """Return the file's text from the output of `head`, or from the tar archive of `docker cp`."""
        heading, _, text = fetched.out.partition("\n")
        if heading == f"==> {self.path} <==":
            return ContainerText(text)
        try:
            with tarfile.open(fileobj=io.BytesIO(base64.b64decode(fetched.out))) as archive:
                content = archive.extractfile(archive.getmembers()[0])
                if content is None:
                    raise ValueError(f"{self.path} in the container is not a regular file")
                return ContainerText(content.read().decode("utf-8", "replace"))
        except tarfile.TarError as error:
            raise ValueError("the output of `docker cp` is not a tar archive") from error


@dataclass(frozen=True)
class EditedPaths(SingleFact[frozenset[str]]):
    """Those of `paths` that were added or changed in a container since it was created from its image."""

    id: str
    paths: tuple[str, ...]

    program = DockerFact.program
    script = sh(t"""{LEAVE_STOPPED}\
id=$1; shift
{{ docker diff "$id" && echo end; }} | grep -Fx -e end "$@\"""")

    @property
    def arguments(self) -> Sequence[str]:
        return [self.id, *(f"--regexp={change} {path}" for path in self.paths for change in "AC")]

    def read(self, fetched: Fetched) -> frozenset[str]:
        """Return the paths that `docker diff` lists as added or changed. Raises ValueError without the end marker."""
        *lines, end = fetched.out.splitlines()
        if end != "end":
            raise ValueError("`docker diff` failed, or its output was cut")
        return frozenset(line[2:] for line in lines)


@dataclass(frozen=True)
class LayerChanges(SingleFact[Mapping[str, str]]):
    """What a container has added (`A`), changed (`C`) or deleted (`D`) in its own layer, by path.

    With devicemapper, Docker compares the whole file system with the image, which takes seconds.
    """

    id: str

    program = DockerFact.program
    script = sh(t'{LEAVE_STOPPED}exec docker diff "$1"')
    statuses = (0, 1)
    seconds = 300

    def read(self, fetched: Fetched) -> Mapping[str, str] | Missing | Unknown:
        """Return the changes; Missing if the container was removed meanwhile. A name may have line breaks."""
        if fetched.status:
            return Missing() if "No such container" in fetched.err else fetched.failure("docker diff")
        unexpected, *entries = re.split(r"\n(?=[ACD] /)", f"\n{fetched.out}".removesuffix("\n"))
        if unexpected:
            raise ValueError("`docker diff` printed something else than changes")
        return {entry[2:]: entry[0] for entry in entries}


@dataclass(frozen=True)
class RegistryFiles(SingleFact[frozenset[str]]):
    """A line for each blob with its size, and for each link with its content, below a directory of the host."""

    directory: str

    program = FILE_SYSTEM
    script = """\
cd "$1" && find -L . -path . -print -o -name _uploads -prune -o -type f -name data -printf '%p %s\\n' || exit
grep -Ra --include=link '' .
echo "end $?\""""
    seconds = 600

    def read(self, fetched: Fetched) -> frozenset[str]:
        """Return the lines of blobs and links. Raises ValueError if find or grep failed, or the output was cut."""
        top, *lines, end = fetched.out.splitlines()
        has_links = any("/link:" in line for line in lines)  # grep's status is 1 if it finds none
        is_whole = (top, end) == (".", "end 0" if has_links else "end 1") and not fetched.err
        if not is_whole or not all(line.startswith("./") for line in lines):
            raise ValueError(f"find or grep failed below {self.directory}, or their output was cut")
        return frozenset(lines)
