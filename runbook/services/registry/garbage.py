"""Garbage collection of the registry: removal of blobs that no manifest refers to.

Deleting an image frees no space: its layers stay until `registry garbage-collect` (from 2.4 on) removes them. A push
during a collection could lose layers that the registry has reported as present. So the container is recreated read-only
before a collection: pulls continue, pushes are refused. Recreating it afterwards also empties the registry's cache,
which still lists the removed blobs ('push succeeds after garbage collection but pull says manifest unknown').

The container is made writable again even if the collection fails or is interrupted. If that fails too, or the process
is killed, `runbook status` and the daily check report the read-only registry, and section 7.3 recreates its container.

Sources: 'Garbage collection' of Docker's documentation; `registry/storage/garbagecollect.go` of distribution 2.4 to
3.1, whose output is parsed here.
"""

import re
from collections.abc import Iterator, Mapping, Sized
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import ClassVar, NamedTuple

import pandas as pd
from markupsafe import Markup
from rich.console import Console, ConsoleOptions, RenderResult

from runbook._util.html_text import html
from runbook._util.pipes import pipeline
from runbook._util.shell_text import Sh, sh
from runbook._util.stdio import print_note
from runbook._util.wording import first, plural, size
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, check
from runbook.engine.diff import before_after
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.engine.probes import values
from runbook.engine.step import FactStep, plan_alone
from runbook.engine.targets import READ_ONLY_HINT
from runbook.errors import ApplyFailed, RunbookError, StepFailed
from runbook.events import Note, emit_note
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts.fact import Probe
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.lines import facts
from runbook.hosts.ssh.heartbeat import BEATING
from runbook.run import signals
from runbook.secrets import mask
from runbook.services.registry import checks, storage
from runbook.services.registry.client import Registry
from runbook.services.registry.directory import StorageDirectory
from runbook.services.registry.errors import MAKE_WRITABLE
from runbook.services.registry.location import CONFIG, LAYOUT, RegistrySettings
from runbook.services.registry.manifests import Descriptor
from runbook.services.registry.names import image_reference
from runbook.services.registry.needed import NeededContent
from runbook.services.registry.steps import container
from runbook.site import Site
from runbook.steps.api import ApiStep
from runbook.steps.command import Command
from runbook.views.tables import Table

COLLECT = "collect-garbage"
"""The gate before blobs are removed permanently."""
FIRST_VERSION = "2.4"
"""The first version of the registry that collects garbage."""
DEADLINE = 1800.0
"""Seconds that a dry run or a collection may print nothing. Their duration has no limit: both read all manifests."""

_DISRUPTION = (
    "The registry is read-only meanwhile, and its container is recreated before and after: pushes fail, and pulls fail "
    "twice for some seconds"
)
_FINISHING = "interrupted: making the registry writable again; wait a moment"
_UNTAGGED = "--delete-untagged"
_BLOB = re.compile(r"^blob eligible for deletion: (sha256:[0-9a-f]{64})$", re.MULTILINE)
_MANIFEST = re.compile(r"^manifest eligible for deletion: (?:.*@|\{\S+ )?(sha256:[0-9a-f]{64})\b", re.MULTILINE)
"""Registry 2 prints the digest, and registry 3 `{REPOSITORY DIGEST [TAGS]}`."""
_EMPTY = re.compile(r"Path not found: /docker/registry/v2/(?:repositories|blobs)/?$", re.MULTILINE)
_MARKED = re.compile(r"^(\d+) blobs marked, \d+ blobs(?: and \d+ manifests)? eligible for deletion$", re.MULTILINE)


class DryRunFailed(StepFailed):
    """The registry runs, but its garbage collector fails."""


@dataclass(frozen=True)
class GarbageBlob:
    """A blob that can be removed: its size in bytes (None: unknown), and the repositories to which it was pushed."""

    digest: str
    bytes: int | None
    repositories: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.digest} {'of unknown size' if self.bytes is None else size(self.bytes)}"


@dataclass(frozen=True, repr=False)
class Garbage:
    """The result of a dry run: the removable blobs, the largest first, and the digests of untagged manifests.

    `used` is the number of blobs that remain, or None if it is unknown. If garbage cannot be collected, `refused` is
    the reason and `hint` what to do.
    """

    host: str = ""
    blobs: tuple[GarbageBlob, ...] = ()
    manifests: tuple[str, ...] = ()
    used: int | None = 0
    refused: str = ""
    hint: str = ""

    COLUMNS: ClassVar = ["digest", "bytes", "repositories"]

    @property
    def bytes(self) -> int:
        """The space that a collection would free, in bytes, without the blobs whose size is unknown."""
        return sum(blob.bytes or 0 for blob in self.blobs)

    @property
    def digests(self) -> frozenset[str]:
        """The digests of all blobs and manifests that would be removed."""
        return frozenset((*self.manifests, *(blob.digest for blob in self.blobs)))

    @property
    def summary(self) -> str:
        """The number of blobs and manifests, and the size of the blobs."""
        manifests = f" and {plural(len(self.manifests), 'manifest')} without a tag" if self.manifests else ""
        unknown = sum(blob.bytes is None for blob in self.blobs)
        total = f"{size(self.bytes)} and {unknown} of unknown size" if unknown else size(self.bytes)
        return f"{plural(len(self.blobs), 'blob')}{manifests}, {total}"

    @property
    def table(self) -> Table:
        rows = [(blob.digest, blob.bytes, ", ".join(blob.repositories)) for blob in self.blobs]
        return Table(pd.DataFrame(rows, columns=self.COLUMNS).astype({"bytes": "Int64"}), str(self))

    @property
    def frame(self) -> pd.DataFrame:
        return self.table.frame

    def __str__(self) -> str:
        if self.refused:
            return f"no garbage can be collected: {self.refused}"
        if self.used is None:
            return f"garbage: {self.summary}" if self.digests else "no garbage"
        if not self.digests:
            return f"no garbage: all {self.used} blobs are used"
        return f"garbage: {self.summary}; {plural(self.used, 'blob')} in use"

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield self.table if self.blobs else str(self)

    def _repr_html_(self) -> Markup:
        return self.table._repr_html_() if self.blobs else html(t"<p>{self}</p>")

    def __repr__(self) -> str:
        return "\n".join([str(self), *(f"  {blob}" for blob in self.blobs)])


# the dry run


def dry_run(hosts: Hosts, *, untagged: bool = False) -> Garbage:
    """Return what a collection would remove, from the registry's own dry run. Changes nothing.

    With `untagged`, manifests without a tag count as garbage too (registry 2.7 or later). If the registry cannot
    collect garbage safely, the result has the reason in `refused`. Raises StepFailed if the container is not running,
    and DryRunFailed.
    """
    site = hosts.site
    script = dry_run_script(site, untagged, RegistrySettings.ask(hosts).directory)
    ((host, output),) = hosts.having("registry").run(script, deadline=DEADLINE).items()
    garbage = read_dry_run(host, output, site.registry.container, untagged)
    if not garbage.digests:
        return garbage
    try:
        with Registry.of(site) as registry:
            NeededContent.read(hosts, registry, untagged).require_kept(garbage.digests)
    except StepFailed as error:
        return replace(garbage, refused=error.message, hint=error.hint or "")
    return garbage


def find_obstacle(hosts: Hosts) -> str:
    """Return why the registry's version collects no garbage; empty if it does. Raises as `dry_run` does."""
    name = hosts.site.registry.container
    ((host, output),) = hosts.having("registry").run(_build_feature_script(name, False, "")).items()
    refusal = _read_features(host, output, name, untagged=False)
    return refusal.refused if refusal else ""


def _read_features(host: str, output: Output, name: str, untagged: bool) -> Garbage | None:
    """Return the refusal of a registry that cannot collect such garbage; None if it can. Raises as `dry_run` does."""
    if output.error is not None:
        raise output.error
    reported = facts(output.stdout)
    if reported.get("running") != "true":
        hint = "start it with its chapter: runbook apply SITE --chapters 7"
        raise StepFailed(f"{host}: the container {name} is not running", hint)
    if "unusable" in reported:
        message = f"{host}: `docker exec {name} registry --version` fails: {mask(reported['unusable'])}"
        raise DryRunFailed(message, "restart the container; its image must have the program `registry` in its PATH")
    features = reported.get("can", "").split()
    version = reported.get("version", "").rpartition(" ")[2] or "of unknown version"
    if "collect" not in features:
        return Garbage(
            host,
            refused=f"registry {version} has no garbage collection (added in {FIRST_VERSION})",
            hint=f"run an image from {FIRST_VERSION} on; it can use {reported.get('directory') or 'the same storage'}",
        )
    if untagged and "untagged" not in features:
        return Garbage(
            host,
            refused=f"registry {version} cannot remove manifests without a tag (added in 2.7)",
            hint="omit `untagged`, or run an image from 2.7 on",
        )
    return None


def read_dry_run(host: str, output: Output, name: str, untagged: bool) -> Garbage:
    """Parse the output of `dry_run_script`. Raises StepFailed and DryRunFailed, as `dry_run` does."""
    if refusal := _read_features(host, output, name, untagged):
        return refusal
    if output.status:
        raise DryRunFailed(
            f"{host}: could not list the garbage: {mask(output.failure())}",
            "check that the registry's directory on that host can be read, then repeat this command",
        )
    printed = output.stdout.partition("\nprinted\n")[2]
    if facts(output.stdout).get("status") != "0":
        message = "\n".join(mask(printed + output.stderr).strip().splitlines()[-8:])
        if _EMPTY.search(message):  # nothing was ever pushed
            return Garbage(host)
        damaged = list(storage.damaged_files(host, output.stdout))
        causes = "".join(f"\n{finding.cause}: {finding.evidence}" for finding in damaged[:5])
        hint = "\n".join(finding.way_out for finding in damaged[:5]) or _choose_fallback_hint(message)
        more = f"; section 7.5 lists all {len(damaged)} damaged files" if damaged[5:] else ""
        raise DryRunFailed(f"{host}: the dry run failed:\n{message}{causes}", hint + more)
    sizes = {digest: int(length) for digest, length in map(str.split, values(output.stdout, "size"))}
    repositories: dict[str, set[str]] = {}
    for line in values(output.stdout, "link"):
        digest, repository = line.split(" ", 1)
        repositories.setdefault(digest, set()).add(repository)
    blobs = (  # the registry prints them in random order
        GarbageBlob(digest, sizes.get(digest), tuple(sorted(repositories.get(digest, ()))))
        for digest in set(_BLOB.findall(printed))
    )
    marked = _MARKED.search(printed)
    return Garbage(
        host,
        tuple(sorted(blobs, key=lambda blob: (-(blob.bytes or 0), blob.digest))),
        tuple(sorted(set(_MANIFEST.findall(printed)))),
        int(marked[1]) if marked else None,
    )


def _choose_fallback_hint(message: str) -> str:
    """Return the hint for a failed dry run if no damaged file was found."""
    if "invalid checksum digest" in message:
        return "look for a `link` file without a valid digest in the repository that the dry run printed last"
    return "fix this error on the host, then repeat this command"


def dry_run_script(site: Site, untagged: bool, directory: str | None = None) -> str:
    """Return the sh text of a dry run. `read_dry_run` parses its output.

    `directory` is where the host keeps the images. Without it, the sizes of blobs stay unknown.
    """
    name, directory = site.registry.container, directory or ""
    return BEATING + _build_feature_script(name, untagged, directory) + _build_listing_script(name, untagged, directory)


# The rules of `location.config_path`. `RunGarbageCollector` has only a name, and its probe runs before facts are known.
_CONFIG_PATH = sh(rt"""
config_path() {{
  _path=$(docker inspect --type container -f '{{{{range .Config.Env}}}}{{{{println .}}}}{{{{end}}}}
{{{{range .Args}}}}{{{{println .}}}}{{{{end}}}}' "$1" 2>/dev/null | awk '
    /^REGISTRY_CONFIGURATION_PATH=/ {{ sub(/^[^=]*=/, ""); path = $0 }}
    !/^[A-Za-z0-9_.]+=/ {{
      for (i = 1; i <= NF; i++) {{ if (last == "serve" || $i ~ /[.]ya?ml$/) path = $i; last = $i }}
    }}
    END {{ print path }}')
  echo "${{_path:-{CONFIG}}}"
}}
""")


def _find_config(name: str) -> Sh:
    """Return the sh text that sets `config` to the configuration file of the registry in a container."""
    return sh(t"{_CONFIG_PATH}config=$(config_path {name})\n")


def _build_feature_script(name: str, untagged: bool, directory: str) -> Sh:
    """Return the sh text that prints what the registry in a container can do, and exits if that is not enough."""
    # Registry 2.3 has no subcommands: it takes the first word for the path of its configuration, and its help lists
    # none of these options. The makers' builds of 2.4 to 2.8 print the help to standard error, Debian's to standard
    # output.
    required = "untagged" if untagged else "collect"
    return sh(t"""\
name={name}
docker_exec() {{ docker exec "$name" "$@"; }}
echo "directory="{directory}
echo "running=$(docker inspect --type container -f '{{{{.State.Running}}}}' "$name" 2>/dev/null)"
if version=$(docker_exec registry --version 2>&1); then key=version; else key=unusable; fi
echo "$key=$(printf '%s\\n' "$version" | head -n 1)"
help=$(docker_exec registry garbage-collect --help 2>&1)
can=
case $help in (*--dry-run*) can=collect;; esac
case $help in (*--delete-untagged*) can="$can untagged";; esac
echo "can=$can"
case $can in (*{required}*) ;; (*) exit 0;; esac
""")


_ELIGIBLE = Sh(
    pipeline(
        r'''printf '%s\n' "$out"''', r"sed -n 's/^blob eligible for deletion: sha256:\([0-9a-f]*\)$/\1/p'", "sort -u"
    )
)
# The digests travel through pipes: Linux limits an argument to 128 KiB (execve(2)), which 2,017 of them exceed.
_SIZES = Sh(
    pipeline(
        r'''printf '%s\n' "$digests"''',
        r"sed 's,^\(..\).*,blobs/sha256/\1/&/data,'",
        "xargs stat -c '%n %s' 2>/dev/null || [ $? = 123 ]",  # a blob without its file has no size
        r"sed 's,^.*/\([0-9a-f]*\)/data,size=sha256:\1,'",
    )
)
_LINKS = Sh(
    pipeline(
        r"""printf '%s\n' "$digests"; [ ! -e repositories ] || """
        "find repositories -name _uploads -prune -o -name link -path '*/sha256/*' -print",
        "awk -F / 'NF == 1 { unused[$1]; next } $(NF - 1) in unused'",
        r"sed -n 's,^repositories/\(.*\)/_[a-z]*/.*sha256/\([0-9a-f]*\)/link$,link=sha256:\2 \1,p'",
        "sort -u",
    )
)


def _build_listing_script(name: str, untagged: bool, directory: str) -> Sh:
    """Return the sh text that runs the dry run, and lists the sizes and links of its garbage."""
    option = [_UNTAGGED] if untagged else []
    damaged = storage.damaged_script(directory) if directory else Sh(":\n")
    return sh(t"""\
{_find_config(name)}\
out=$(while_printing {DEADLINE:.0f} docker exec "$name" registry garbage-collect --dry-run {option} "$config")
status=$?
echo "status=$status"
if [ $status -ne 0 ]; then
{damaged}fi
digests=$({_ELIGIBLE}) || exit
[ -d {directory} ] && cd {directory}/docker/registry/v2 2>/dev/null && [ -n "$digests" ] && {{
  {_SIZES} || exit
  {_LINKS} || exit
}}
printf 'printed\\n%s\\n' "$out"
""")


# the collection

Required = Mapping[tuple[str, str], Descriptor | None]
"""The content that tags require, by repository and digest: the descriptor of a blob, or None for a manifest."""


class _ContentBefore(NamedTuple):
    """The needed content before a collection: what the registry served, and the digests that had a file."""

    served: Required
    stored: frozenset[str]


@dataclass(frozen=True)
class CollectGarbage(ApiStep[Hosts, Garbage]):
    """Step that removes the garbage in the registry of a site.

    With `untagged`, manifests without a tag count as garbage. Removes only what was shown at the gate, and verifies
    that no image with a tag has lost content. Raises StepFailed if the collector would remove such content or an image
    that an app, a task or a container names by digest, or if that is unknown. Also raises it if the container differs
    from what section 7.3 requires: recreating the container would then change more than the gate has shown.
    """

    untagged: bool = False

    service = "registry"

    @property
    def label(self) -> str:
        return f"collect garbage{', with images without a tag' if self.untagged else ''}"

    def read(self, client: Hosts) -> Garbage:
        """Return the garbage of a dry run; none in verify mode. Raises StepFailed if it must not be collected."""
        garbage = dry_run(client, untagged=self.untagged)
        if garbage.refused:
            raise StepFailed(garbage.refused, garbage.hint)
        if client.mode is Mode.VERIFY:
            return Garbage(garbage.host)  # garbage is not drift
        if garbage.digests and any(host.read_only for host in client.site.having("registry")):
            message = f"a collection recreates the registry's container, but `read_only` is set for {garbage.host}"
            raise StepFailed(message, READ_ONLY_HINT)
        if garbage.digests and client.mode is Mode.APPLY:
            require_desired_container(client.having("registry"))
        return garbage

    def plan(self, state: Garbage) -> Change | None:
        if not state.digests:
            return None
        lines = [f"-manifest {digest}\n" for digest in state.manifests]
        lines += [f"-blob {blob}\n" for blob in state.blobs]
        return Change(
            f"remove {state.summary}",
            "".join(lines),
            subject="garbage of the registry",
            values=_count_garbage(state.manifests, state.blobs),
            actions=tuple(sorted(state.digests)),
            gate=COLLECT,
            consequence=(
                f"remove {state.summary}, from {state.host}, and the names of repositories without images. "
                f"{_DISRUPTION}"
            ),
            evidence=state.table.cells,
        )

    def apply(self, client: Hosts, change: Change) -> _ContentBefore:
        """Collect the approved garbage while the registry is read-only. Return the content that `verify` expects."""
        site, registry_host, approved = client.site, client.having("registry"), frozenset(change.actions)
        with read_only(registry_host):
            with Registry.of(site) as registry:
                needed = NeededContent.read(client, registry, self.untagged)  # again: pushes were possible until now
                needed.require_kept(approved)
                required = {(i.repository, digest): blob for i in needed.images for digest, blob in i.required.items()}
                existing = find_existing(registry, required)
            collector = RunGarbageCollector(site.registry.container, self.untagged, approved)
            emptied = remove_emptied(RegistrySettings.ask(client).require_directory())
            registry_host.apply([collector, emptied], name="collect garbage", deadline=DEADLINE)
        return _ContentBefore({place: required[place] for place in existing}, needed.stored)

    def verify(self, client: Hosts, change: Change | None, applied: _ContentBefore | None) -> None:
        """After a collection, check that no needed file or image is lost, and pull one image on a host."""
        if applied is None:
            return
        served, stored = applied
        check("no image has lost a file", lambda: _check_files_kept(client, stored), mode=client.mode, deadline=30)
        check("images are served as before", lambda: nothing_lost(client.site, served), mode=client.mode, deadline=30)
        check("an image can be pulled", lambda: checks.pullable(client), mode=client.mode, deadline=30)


@dataclass(frozen=True)
class CollectAfterDeletion(CollectGarbage):
    """A collection that follows deletions in the same run. `is_due`: they are only planned so far.

    A plan cannot list the garbage that they will leave. So the gate describes it, in the same words as in the apply.
    """

    is_due: bool = False

    def read(self, client: Hosts) -> Garbage:
        if not self.is_due:
            return super().read(client)
        require_desired_container(client.having("registry"))
        return Garbage(client.site.having("registry")[0].name)

    def plan(self, state: Garbage) -> Change | None:
        change = Change("remove the blobs of the deleted images") if self.is_due else super().plan(state)
        if change is None:
            return None
        consequence = (
            f"remove all blobs that no image needs from {state.host}, also those of earlier deletions, and the names "
            f"of repositories without images. {_DISRUPTION}"
        )
        return replace(change, gate=COLLECT, consequence=consequence, evidence=None)


def _count_garbage(manifests: Sized, blobs: Sized) -> str:
    """Return the values of a collection. Its result lists the digests, of which there may be thousands."""
    counts = {"unreferenced manifests": len(manifests), "unreferenced blobs": len(blobs)}
    return before_after({name: (str(count), "0") for name, count in counts.items()})


def _build_emptied_script(root: str, action: Sh) -> Sh:
    """Return the sh text that runs `action` for the directory `$manifests` of each repository without images."""
    # The collector leaves the directories by which the catalog lists a repository. Any tag, any file below `_manifests`
    # and any error keeps them. The repository's own directory stays, because it may hold other repositories.
    return sh(t"""\
cd {root} || exit 1
emptied=$(find repositories -type d -name '_*' -prune -name _manifests -print) || exit 1
left=0
while read -r manifests; do
  [ -n "$manifests" ] && [ ! -L "${{manifests%/*}}/_layers" ] || continue
  content=$(find "$manifests" ! -type d -print -o -path '*/_manifests/tags/*' -print) && [ -z "$content" ] || continue
  {action}
done <<END || exit 1
$emptied
END
exit $left
""")


def remove_emptied(directory: str) -> Command:
    """Return the step that removes repositories without manifests from the catalog. The registry must be read-only."""
    root = f"{directory}/{LAYOUT}"
    probe = _build_emptied_script(root, Sh('echo "${manifests%/*}"; left=1'))
    removal = _build_emptied_script(root, Sh('rm -rf "${manifests%/*}/_layers" "$manifests" || left=1'))
    return Command("the catalog has no repository without images", probe, removal)


def find_existing(registry: Registry, required: Required) -> set[tuple[str, str]]:
    """Return the keys of `required` whose manifest or blob the registry has. Nothing is downloaded."""

    def exists(place: tuple[str, str]) -> bool:
        return registry.find_digest(*place) is not None if required[place] is None else registry.has_blob(*place)

    return {place for place, found in zip(required, registry.map(exists, required), strict=True) if found}


def nothing_lost(site: Site, required: Required) -> CheckOutcome:
    """Check that the registry still has all these manifests and blobs."""
    with Registry.of(site) as registry:
        lost = sorted(required.keys() - find_existing(registry, required))
    if lost:
        names = first([image_reference(*place) for place in lost], 5)
        return CheckOutcome(False, f"{len(lost)} of {len(required)} are lost: {names}", hint="push these images again")
    return CheckOutcome(True, f"{plural(len(required), 'manifest or blob', 'manifests and blobs')} found")


def _check_files_kept(hosts: Hosts, digests: frozenset[str]) -> CheckOutcome:
    """Check that the registry's directory still has the file of each digest."""
    with Registry.of(hosts.site) as registry:
        files = StorageDirectory(hosts).read(registry)
    if files.unavailable:
        hint = "check that the registry's host answers over SSH, and that its container runs"
        return CheckOutcome(False, files.unavailable, hint=hint)
    if lost := sorted(digests - files.blobs.keys()):
        text = f"{len(lost)} of {len(digests)} are lost: {first(lost, 5)}"
        return CheckOutcome(False, text, hint="restore the registry from a backup, or push its images again")
    return CheckOutcome(True, f"{plural(len(digests), 'file')} found")


def require_desired_container(registry_host: Hosts) -> list[str]:
    """Return the names of the container's settings that the parameters do not set, including allowed ones.

    Raises StepFailed if the container differs from what section 7.3 requires, or cannot be recreated.

    Returns the names of its settings that the parameters do not describe, including those that they allow.
    """
    step = replace(container(registry_host.site), allowed=())
    foreign: list[str] = []
    for member in registry_host:
        host = registry_host.reading(member.name)
        plan_alone(container(registry_host.site, read_only=True), host)  # refuses what a replacement would lose
        if (change := plan_alone(step, host)) and not change.kept:
            raise StepFailed(
                f"{member.name}: {step.label} differs from the parameters:\n{change.diff.rstrip()}",
                "run section 7.3 first: it shows the consequences and asks for approval",
            )
        foreign += re.findall(r"(?m)^-(.+?): ", change.diff if change else "")
    return foreign


@contextmanager
def read_only(registry_host: Hosts) -> Iterator[None]:
    """Keep the registry read-only in the `with` block, and make it writable again afterwards, even after an error.

    An interrupt ends the block, but not the return to write access. Raises ApplyFailed if the registry cannot be made
    read-only or writable.
    """
    site = registry_host.site
    note = f"the registry becomes read-only. If this run is killed and it stays so: {MAKE_WRITABLE}"
    emit_note(Note.detail(note, at_once=True))
    try:
        registry_host.apply([container(site, read_only=True, gate=None, note="read-only")])
        yield
    except KeyboardInterrupt:
        print_note(_FINISHING)
        raise
    finally:
        try:
            with signals.interrupts_deferred(_FINISHING):
                registry_host.apply([container(site, gate=None, note="writable")])
        except RunbookError as error:
            raise ApplyFailed(
                f"the registry may still be read-only: {error.message}",
                "run section 7.3: it recreates the container with write access",
                result=getattr(error, "result", None),
            ) from error


@dataclass(frozen=True)
class RunGarbageCollector(FactStep):
    """Step that runs the garbage collector in a registry's container, if its dry run finds garbage.

    `approved` are the digests that may be removed (None: all). The step fails if there is other garbage.
    """

    container: str
    untagged: bool = False
    approved: frozenset[str] | None = field(default=None, repr=False)

    @property
    def label(self) -> str:
        return f"garbage in {self.container}"

    @property
    def _command(self) -> Sh:
        option = [_UNTAGGED] if self.untagged else []
        return sh(t"docker exec {self.container} registry garbage-collect {option}")

    @property
    def needed_facts(self) -> tuple[Probe]:
        return (self._dry_run,)

    @property
    def _dry_run(self) -> Probe:
        listing = sh(t"""\
out=$(while_printing {DEADLINE:.0f} {self._command} --dry-run "$config") || exit 1
printf '%s\\n' "$out" | grep ' eligible ' || :
""")
        return Probe(BEATING + _find_config(self.container) + listing)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change for the dry run's output, or None. Raises StepFailed for garbage not `approved`."""
        listing = host.need(self._dry_run)
        blobs, manifests = set(_BLOB.findall(listing)), set(_MANIFEST.findall(listing))
        if not blobs and not manifests:
            return None
        if self.approved is not None and (new := sorted((manifests | blobs) - self.approved)):
            raise StepFailed(
                f"{first(new, 1)} became unreferenced after the list to remove was approved; nothing was removed",
                "a tag was deleted or a push was interrupted meanwhile: repeat this command and review the new list",
            )
        lines = [f"-manifest {digest}\n" for digest in sorted(manifests)]
        lines += [f"-blob {digest}\n" for digest in sorted(blobs)]
        return Change(f"remove {plural(len(blobs), 'blob')}", "".join(lines), values=_count_garbage(manifests, blobs))

    def script(self, change: Change) -> str:
        """Return the script that runs the collector, and fails if that prints nothing for `DEADLINE` seconds."""
        # `2>&1`, because while it removes blobs the collector writes only to its log, which is standard error.
        collection = sh(t"""\
{MAIN}collect() {{ exec {self._command} "$config" 2>&1; }}
out=$(while_printing {DEADLINE:.0f} collect) || {{ printf '%s\\n' "$out" | tail -n 8 >&2; exit 1; }}
""")
        return BEATING + _find_config(self.container) + collection
