"""Steps that load Docker images from archives of `docker save` (the 2016 guide, 5.3 and 7.1).

They need a Docker client of version 1.11 or later. Until Docker is installed and answers, a plan shows what will be
done *once Docker answers*; in apply mode the step then fails, before anything is uploaded.

Sources: 'Image Tarball Specification' of Docker 1.10 (manifest.json; the id of an image is the SHA-256 of its
configuration).
"""

import json
import re
import tarfile
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path

from runbook._util.hashing import file_sha256, sha256
from runbook._util.paths import cached_until_modified
from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change, ChangePayload, ChangeReview
from runbook.engine.checks import CheckOutcome, check
from runbook.engine.diff import before_after
from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts, Steps
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.facts import Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.docker import DockerInfo, docker_daemon
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileDigest
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.ssh.state_directory import Upload, artifact_path
from runbook.site import HostParameters, ImageParameters, Role
from runbook.site.files import UNKNOWN_SHA256
from runbook.site.values import why_unversioned, with_tag

NO_DOCKER = Sh("echo 'Docker does not answer on this host: chapter 5 installs and starts it' >&2; exit 1\n")
"""The script of a change that needs Docker on a host where it does not answer."""


def once_docker_answers(action: str, host: HostFacts, diff: str) -> Change | None:
    """Return the change that a plan shows if Docker is not installed or is stopped, or None if it answers.

    Raises FactUnknown if it runs but does not answer.
    """
    match host[DockerInfo()]:
        case Missing():
            return Change(f"{action}, once Docker answers (it is not installed)", diff)
        case Unknown(cause) if docker_daemon(host) is None:
            return Change(f"{action}, once Docker answers ({cause})", diff, review=ChangeReview(uncertain=True))
    host.need(DockerInfo())
    return None


def archived_id(file: Path, tag: str) -> str | None:
    """Return the id of the image with this tag in an archive, or None. Raises StepFailed like `archived`."""
    return archived(file).get(familiar(tag))


def archived(file: Path) -> Mapping[str, str]:
    """Return the image ids in a `docker save` archive (1.10 or later), by tag. Tags are shortened by `familiar`.

    Raises StepFailed if the file cannot be read or is not such an archive.
    """
    try:
        return _read_image_ids(file)
    except Exception as error:  # each decompressor has errors of its own
        reason = error.strerror if isinstance(error, OSError) and error.strerror else "not an archive of `docker save`"
        raise StepFailed(
            f"cannot determine the images in {file}: {reason}", "create it again with `runbook images save`"
        ) from error


@cached_until_modified
def _read_image_ids(file: Path) -> Mapping[str, str]:
    """Return the image ids by tag, from the archive's manifest.json and the configurations that it names."""
    small: dict[str, bytes] = {}
    with tarfile.open(file) as archive:  # only forwards: seeking back in a gzipped archive unpacks it again
        for member in archive:
            content = archive.extractfile(member) if member.isreg() and member.size <= _SMALL else None
            if content is not None:
                small[member.name] = content.read()
    return {
        familiar(tag): f"sha256:{sha256(small[image['Config']])}"
        for image in json.loads(small["manifest.json"])
        for tag in image["RepoTags"] or ()
    }


_SMALL = 1 << 20
"""Size in bytes up to which members of an archive are read: the manifest and the configurations are smaller."""


def familiar(tag: str) -> str:
    """Return a tag without `docker.io/` or `docker.io/library/`, which some tools put in front."""
    return re.sub(r"^docker\.io/(library/)?", "", tag)


def repository(tag: str) -> str:
    """Return the name of an image without its tag or digest."""
    name = familiar(tag).partition("@")[0]
    head, slash, last = name.rpartition("/")
    return f"{head}{slash}{last.partition(':')[0]}"


@dataclass(frozen=True)
class Image(FactStep):
    """An image under an explicit tag, loaded from an archive that `docker save` made.

    `file` is the archive and `sha256` its hash. The archive is loaded if the host has no image with this tag, or a
    different one, which then loses the tag. Afterwards the archive is removed from the host. In containerd's image
    store (the default of Docker 29) ids are not comparable, so only the tag is compared (moby/moby#45122).

    `without_archive`: only look for the tag. Such a step can verify, but not load (`apply_images`).
    `needs_version`: refuse a tag such as `latest`. The parameters allow one only for an inherited image.
    `irreplaceable`: why another image must not lose the tag. The step then fails instead.
    `guard`: gets a change and the tags that it takes from other images, and returns the change with its gate.
    """

    tag: str
    file: Path
    sha256: str
    without_archive: bool = field(default=False, kw_only=True)
    needs_version: bool = field(default=True, kw_only=True, compare=False, repr=False)
    irreplaceable: str = field(default="", kw_only=True)
    guard: Callable[[Change, Collection[str]], Change] | None = field(
        default=None, kw_only=True, compare=False, repr=False
    )

    def __post_init__(self) -> None:
        if self.tag.startswith("-") or (self.needs_version and why_unversioned(self.tag)):
            raise ValueError(f"{self.tag!r} has no explicit tag: write NAME:TAG, and not `latest`")
        if not re.fullmatch("[0-9a-f]{64}", self.sha256):
            raise ValueError(f"{self.sha256!r} is not a SHA-256 in lower-case hex")

    @classmethod
    def of(cls, declared: ImageParameters) -> Image:
        return cls(with_tag(declared.tag), declared.file, declared.sha256, needs_version=False)

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({f"image:{self.tag}", self._remote})

    @property
    def reads(self) -> frozenset[str]:
        # An archive may contain several images; the first of their steps loads them all.
        return frozenset({self._remote})

    @property
    def label(self) -> str:
        return f"image {self.tag}"

    @property
    def has_archive(self) -> bool:
        """Whether the archive is on this machine, with the hash of the parameters."""
        try:
            return self.file.is_file() and file_sha256(self.file) == self.sha256
        except OSError:
            return False

    @property
    def _remote(self) -> str:
        return artifact_path(self.sha256, self.file.name)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (InspectedImage(self.tag),)

    def exists_on(self, host: HostFacts) -> bool:
        """Return whether a host is known to have an image with this tag."""
        return isinstance(host[InspectedImage(self.tag)], Found)

    @property
    def _other_tags(self) -> list[str]:
        """The further tags of the archive, if `guard` must know them: loading it replaces their images too."""
        if self.guard is None or self.without_archive:
            return []
        try:
            return sorted(archived(self.file).keys() - {familiar(self.tag)})
        except StepFailed:
            return []  # `plan` reports it

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that loads the archive; None if the host has the image.

        Raises StepFailed if the archive lacks the tag, or the load would take the tag from an `irreplaceable` image.
        """
        if self.without_archive:
            return self._plan_by_tag(host)
        images = archived(self.file)
        desired = images.get(familiar(self.tag))
        if desired is None:
            raise StepFailed(
                f"{self.file.name} does not contain {self.tag}; it has {', '.join(images) or 'no image with a tag'}",
                "save the image under this tag (as `runbook images save` does), or correct the parameters",
            )
        if later := self._plan_without_docker(host, f"+{self.tag}: {desired}\n"):
            return later
        image = host.value(InspectedImage(self.tag))
        current = image.id if image else ""
        if image and (current == desired or by_tag_only(current, " ".join(image.digests))):
            return None
        if current and self.irreplaceable:
            raise StepFailed(
                f"the image {self.tag} on this host differs from the one in {self.file.name}: {self.irreplaceable}",
                "save the new image under a tag that begins with its version, and set that tag in the parameters",
            )
        host.load([FileDigest(self._remote), *map(InspectedImage, self._other_tags)])
        change = self._plan_load(host, images, current, desired)
        replaced = self._list_replaced_tags(host, images, current)
        if self.guard and replaced:
            return self.guard(change, replaced)
        return change

    def _plan_load(self, host: HostFacts, images: Mapping[str, str], current: str, desired: str) -> Change:
        """Plan the load of an archive with `images`, which changes the id of the tag from `current` to `desired`."""
        is_staged = host[FileDigest(self._remote)] == Found(self.sha256)  # an upload replaces whatever else is there
        uploads = () if is_staged else (Upload(self.file, self.sha256, self._remote),)
        summary = f"{'upload and load' if uploads else 'load'} {self.file.name}"
        if current:
            summary += ", in place of another image of this tag"
        if others := images.keys() - {familiar(self.tag)}:
            summary += f"; it also contains {', '.join(sorted(others))}"
        diff = before_after({self.tag: (current or "no such image", desired)})
        return Change(summary, diff, actions=("load",), payload=ChangePayload(uploads=uploads))

    def _list_replaced_tags(self, host: HostFacts, images: Mapping[str, str], current: str) -> list[str]:
        """Return the tags that the load takes away from other images of the host."""
        replaced = [familiar(self.tag)] if current else []
        for tag in self._other_tags:
            other = host.value(InspectedImage(tag))
            if other is not None and other.id != images[tag]:
                replaced.append(tag)
        return replaced

    def _plan_by_tag(self, host: HostFacts) -> Change | None:
        """Return None if the host has an image with the tag; else a change that waits for the archive or for Docker."""
        diff = before_after({self.tag: ("no such image", "present")})
        if later := self._plan_without_docker(host, diff):
            return later
        if host.value(InspectedImage(self.tag)) is not None:
            return None
        return Change(f"load {self.file.name}, once it is on this machine", diff)

    def _plan_without_docker(self, host: HostFacts, diff: str) -> Change | None:
        """Return the change to show while Docker is missing or stopped; None if it answers."""
        if self.exists_on(host):
            return None
        return once_docker_answers(f"load {self.file.name}", host, diff)

    def script(self, change: Change) -> str:
        """Return the sh text that loads the uploaded archive, checks for the tag, and deletes the upload."""
        if not change.actions:
            return NO_DOCKER
        return sh(
            t"set -e\ndocker load -i {self._remote}\n"
            t"docker inspect --type image {self.tag} >/dev/null 2>&1 || "
            t"{{ echo the archive was loaded but contains no image {self.tag} >&2; exit 1; }}\n"
            t"rm -f {self._remote}\nrmdir {self._remote.rpartition('/')[0]} 2>/dev/null || :\n"
        )


def apply_images(hosts: Hosts, steps: Steps, roles: Collection[Role] = (), name: str = "docker load") -> ApplyResult:
    """Apply steps that include `Image` steps to the hosts, and return the result. Raises as `Hosts.apply` does.

    In plan and apply mode, ParameterError is raised first if a file that `roles` need is unusable. Verify mode needs no
    archive: without it an image must exist under its tag, and the comparison of its id is recorded as not evaluated.
    The same holds in every mode for images with `UNKNOWN_SHA256`, if the hosts have all of them.
    """

    def list_host_steps(host: HostParameters) -> list[FactStep]:
        declared = steps(host) if callable(steps) else steps
        return [
            replace(step, without_archive=True) if isinstance(step, Image) and not step.has_archive else step
            for step in declared
        ]

    if hosts and not hosts.managed():  # no archive is needed
        return hosts.apply(steps, name=name)
    if hosts.mode is not Mode.VERIFY:
        hosts_have_images = _are_inherited(hosts.selected(), list_host_steps)
        hosts.site.check_files(roles, skip_unknown=hosts_have_images)
        if not hosts_have_images:
            return hosts.apply(steps, name=name, deadline=UPLOAD_DEADLINE)

    images = {step for host in hosts.selected() for step in list_host_steps(host) if isinstance(step, Image)}
    if lacking := sorted({f"{image.tag} ({image.file})" for image in images if image.without_archive}):
        text = f"only the tag is verified of {', '.join(lacking)}: the archive is missing, or has another SHA-256"
        never_had_one = all(image.sha256 == UNKNOWN_SHA256 for image in images if image.without_archive)
        outcome = CheckOutcome.not_evaluated(text, routine=never_had_one)
        check("the images are those of their archives", lambda: outcome, mode=hosts.mode)
        # A part of the desired state is left out, so the record must not attest that there is no drift.
        StepResult("archives", "ids of the images", Status.SKIPPED, text, routine=never_had_one).record()
    return hosts.apply(list_host_steps, name=name, deadline=UPLOAD_DEADLINE)


def _are_inherited(hosts: Hosts, steps: Callable[[HostParameters], list[FactStep]]) -> bool:
    """Return whether archives are missing only for images that never had one, and that their hosts have already."""
    needed: dict[Image, list[str]] = {}
    for host in hosts:
        for step in steps(host):
            if isinstance(step, Image) and step.without_archive:
                needed.setdefault(step, []).append(host.name)
    if {image.sha256 for image in needed} != {UNKNOWN_SHA256}:
        return False
    answers = chain.from_iterable(
        hosts.only(*names).examine(image.exists_on).values() for image, names in needed.items()
    )
    return all(answer is True for answer in answers)


def by_tag_only(image_id: str, digests: str) -> bool:
    """Return whether the id of an image is the digest of a manifest, as in containerd's image store.

    Such an id cannot be compared with an archive. `digests` are the image's RepoDigests; they contain the id
    only in that store.
    """
    return f"@{image_id}" in digests
