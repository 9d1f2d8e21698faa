"""Install ZooKeeper from Apache's archive, on hosts that do not have it from Hadoop's distribution.

Sources: the layout of zookeeper-3.4.x.tar.gz and apache-zookeeper-3.x-bin.tar.gz; zkEnv.sh of 3.4.6 and 3.8.4.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from runbook._util.shell_text import Sh, sh
from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change, ChangePayload
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.step import ANYTHING, FactStep
from runbook.errors import StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import DirectoryEntries, FileDigest, FileText, PathStatus, text_of
from runbook.hosts.facts.users import UserName
from runbook.hosts.ssh.shell import heredoc
from runbook.hosts.ssh.state_directory import Upload, artifact_path
from runbook.services.versions.routes import line, require_hop
from runbook.services.versions.table import Component
from runbook.services.zookeeper import process
from runbook.services.zookeeper.config import pid_file
from runbook.services.zookeeper.member import HostMember, has_java
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Site, zookeeper_archive
from runbook.steps import saved

MARKER = ".runbook-archive"
"""The file in `zookeeper.home` with the SHA-256 of the archive from which it was installed."""

NO_JAVA = (
    "Java is not installed, and the archive of ZooKeeper does not contain it",
    "install Java 8 or later (yum install java-1.8.0-openjdk-headless), or set JAVA_HOME in java.env in conf_dir",
)
"""Message and hint."""

# Section 2.2.2 adds the rest. Without purging, snapshots and logs fill the disk; from 3.5.3 on only `srvr` is allowed
# by default; the admin server has no authentication, and takes port 8080.
_ZOO_CFG = b"""\
autopurge.purgeInterval=24
autopurge.snapRetainCount=30
4lw.commands.whitelist=srvr,ruok,mntr,conf,stat
admin.enableServer=false
"""


def _build_install_script(site: Site, archive: Upload) -> Sh:
    # The installation is prepared beside its place and renamed, so an interrupted one leaves no home. zkServer.sh reads
    # HOME/conf, which becomes a link to conf_dir. Files that exist there are kept.
    environment = sh(t"ZOO_LOG_DIR={site.zookeeper.log_dir}\nZOOPIDFILE={pid_file(site)}\n")
    return sh(rt"""
set -e
user=$(member_user); parent=${{home%/*}}/
mkdir -p "$parent"; stage=$(mktemp -d "$parent.runbook.XXXXXX")
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' HUP INT TERM
{MAIN}tar -xzf {archive.remote} -C "$stage" --strip-components=1 --no-same-owner
chmod -R go-w,a+rX "$stage"
staged() {{ case $1 in ("$home"/*) echo "$stage${{1#"$home"}}";; (*) echo "$1";; esac; }}
c=$(staged "$conf"); mkdir -p "$c" "$stage/conf"
if [ "$conf" != "$home/conf" ]; then
  for f in "$stage/conf/log4j.properties" "$stage/conf/logback.xml"; do [ ! -f "$f" ] || cp -n "$f" "$c" || :; done
  mv "$stage/conf" "$stage/conf.dist"; ln -s "$conf" "$stage/conf"
fi
write_new() {{ [ -e "$c/$1" ] || {{ base64 -d > "$c/.new"; mv "$c/.new" "$c/$1"; }}; }}
write_new zoo.cfg {heredoc(_ZOO_CFG)}
write_new zookeeper-env.sh {heredoc(environment.encode())}
for d in "$data" "$logs" "${{pids%/*}}"; do
  d=$(staged "$d"); [ -d "$d" ] || {{ mkdir -p "$d"; chown "$user" "$d"; }}
done
echo {archive.sha256} > "$stage/{MARKER}"
sync
mv -T "$stage" "$home"
""")


@dataclass(frozen=True)
class Installation(FactStep):
    """ZooKeeper from the archive `zookeeper.artifact` in `zookeeper.home`, with its directories and first settings.

    It never replaces an installation, and never installs beside existing data: another version may convert them.
    """

    site: Site = field(repr=False)

    @property
    def touches(self) -> frozenset[str]:
        return frozenset({ANYTHING})

    @property
    def label(self) -> str:
        return f"ZooKeeper in {self.site.zookeeper.home}"

    @property
    def _upload(self) -> Upload:
        archive = self.site.artifact(self.site.zookeeper.artifact)
        return Upload(archive.file, archive.sha256, artifact_path(archive.sha256, archive.file.name))

    @property
    def _marker(self) -> FileText:
        return FileText(f"{self.site.zookeeper.home}/{MARKER}")

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (self._marker,)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan to upload and unpack the archive; None if it is installed. Raises StepFailed if that is unsafe."""
        upload = self._upload
        installed = (text_of(host, self._marker.path) or "").strip()
        if installed == upload.sha256:
            return None
        if refusal := self._find_install_obstacle(host, installed):
            raise StepFailed(*refusal)
        if version := zookeeper_archive.version(upload.local):
            require_hop(Component.ZOOKEEPER, "", version)
        uploads = () if host.value(FileDigest(upload.remote)) == upload.sha256 else (upload,)
        summary = f"{'upload and ' if uploads else ''}install {upload.local.name}"
        diff = f"+{self.site.zookeeper.home}: {upload.local.name}\n"
        return Change(summary, diff, payload=ChangePayload(observed=version, uploads=uploads))

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        return [
            Precondition(
                "the archive has the version of the ensemble",
                partial(self._check_same_minor_version, change.payload.observed),
            )
        ]

    def _check_same_minor_version(self, version: str) -> CheckOutcome:
        """Check that every serving member has the minor version of the archive (`version`).

        A new or rebuilt member copies the data of the others, so another minor version would be an upgrade.
        """
        for member in zookeeper_ensemble(Cluster(self.site)).members:
            if member.stats and line(member.stats.version) != line(version):
                text = f"{member.host} serves with ZooKeeper {member.stats.version}, and the archive has {version}"
                return CheckOutcome(False, text, hint="use an archive of the same minor version", final=True)
        return CheckOutcome(True, f"no member serves with another minor version than {version}")

    def _find_install_obstacle(self, host: HostFacts, installed: str) -> tuple[str, str] | None:
        """Return message and hint if ZooKeeper must not be installed. `installed`: the SHA-256 in the marker."""
        member, zookeeper = HostMember(self.site, host), self.site.zookeeper
        keep = f"to use the existing installation, remove {zookeeper.artifact} from artifacts"
        if installed:
            message = f"{zookeeper.home} was installed from another archive (SHA-256 {installed[:12]}…)"
            return (
                f"{message}, and the runbook does not upgrade ZooKeeper",
                f"put that archive back in artifacts; or, {keep}",
            )
        home, contents = host.value(PathStatus(zookeeper.home)), host.value(DirectoryEntries(zookeeper.home))
        if contents or (home is not None and home.kind == "file"):
            return f"{zookeeper.home} is not empty", f"set zookeeper.home to a new directory; or, {keep}"
        stores = [f"{path}/version-2" for path in (zookeeper.data_dir, member.data_log_dir)]
        if data := [store for store in stores if host.value(DirectoryEntries(store))]:
            hint = f"{keep} and set zookeeper.home to it; if no client needs its znodes, stop it and move the data away"
            return f"{data[0]} has the data of another installation", hint
        if member.candidates:
            hint = f"stop it if no client or quorum needs it; or, {keep}"
            return f"process {member.candidates[-1].pid} is another ZooKeeper with this zoo.cfg", hint
        if host.value(UserName(member.user)) is None:
            return f"the user {member.user} does not exist", f"create it: useradd --system {member.user}"
        return None if has_java(host, zookeeper.conf_dir) else NO_JAVA

    def script(self, change: Change) -> str:
        """Return the sh text that unpacks the archive to `home`, and creates missing settings and directories."""
        return process.functions(self.site) + _build_install_script(self.site, self._upload)


@dataclass(frozen=True)
class SavedInstallation(Installation):
    """ZooKeeper from the parameter `software`. An existing installation stays: the archive was made from one."""

    @property
    def _script(self) -> PathStatus:
        return PathStatus(f"{self.site.zookeeper.home}/bin/zkServer.sh")

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return (self._script,)

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Plan the installation; None if any zkServer.sh is there. Raises StepFailed if the saved archive is
        unusable.
        """
        script = host.value(self._script)
        if script is not None and script.kind == "file":
            return None
        if defect := zookeeper_archive.defect(self._upload.local):  # without a jar, its version cannot be judged
            hint = f"add Apache's archive under `artifacts` as `{self.site.zookeeper.artifact}`"
            raise StepFailed(f"{self._upload.local} {defect}", hint)
        return super().plan_on(host, pending)


def is_declared(site: Site) -> bool:
    """Return whether the parameters have an archive of ZooKeeper."""
    return site.zookeeper.artifact in site.artifacts


def installation(site: Site) -> tuple[FactStep, ...]:
    """Return the steps that install ZooKeeper, and the Java of `software`; none without an archive of ZooKeeper."""
    if not is_declared(site):
        return ()
    is_saved = site.software is not None and site.artifact(site.zookeeper.artifact).file.is_relative_to(site.software)
    return *saved.java(site), (SavedInstallation if is_saved else Installation)(site)
