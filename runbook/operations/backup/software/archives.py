"""Save ZooKeeper's directory, installed files, and images.

Sources: tar(1) of 1.26; `docker save` of 1.11.
"""

import re
from contextlib import closing
from functools import partial

from runbook._util.pipes import pipeline
from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts
from runbook.hosts.ssh.streams import read_stream
from runbook.operations.backup.software.harvest import COUNT, Harvest
from runbook.operations.backup.software.installed import InstalledFiles
from runbook.operations.backup.software.inventory import UsedImage
from runbook.operations.backup.software.parsing import parse_image, parse_zookeeper
from runbook.services.zookeeper.install import MARKER
from runbook.site import Site

# The shell's own list of the main files does not depend on `find`.
_DIGEST = (
    pipeline("listed", r"xargs -d '\n' sha256sum", "sha256sum")
    + """\nfor file in ./bin/*.sh ./*.jar ./lib/*.jar; do [ ! -f "$file" ] || echo "$file"; done\n"""
)
_ARCHIVE = pipeline("listed", "tar -czhf - --hard-dereference --transform='s,^[.],zookeeper,' -T -") + "\n"

_INSTALLED_DIGEST = pipeline("listed", r"xargs -d '\n' sha256sum", "sha256sum") + "\n"
_INSTALLED_ARCHIVE = pipeline("listed", "tar -chf - --hard-dereference -T -", "gzip -1") + "\n"


def zookeeper_file(version: str) -> str:
    return f"zookeeper/zookeeper-{re.sub(r'[^0-9A-Za-z.-]', '_', version)}.tar.gz"


def zookeeper_scripts(site: Site) -> tuple[str, str]:
    """Return the sh texts that print a digest of ZooKeeper's files, and an archive of them as chapter 1 installs it."""
    zookeeper = site.zookeeper
    own = (zookeeper.conf_dir, zookeeper.data_dir, zookeeper.log_dir, zookeeper.pid_dir)
    inside = [f".{path.removeprefix(zookeeper.home)}" for path in own if path.startswith(f"{zookeeper.home}/")]
    tests = [sh(t"-path {path}") for path in dict.fromkeys(["./conf", "./conf.dist", "./logs", *inside])]
    tests += [sh(t"-name {name}") for name in (MARKER, "version-2", "myid", "*.out", "*.pid")]
    skipped = Sh(" -o ").join(tests)
    # Links are followed: those of Hadoop's distribution lead out of the directory. Only scripts, jars and the settings
    # of logging are taken. Other files, such as a copy of the settings, belong to one host and may contain passwords.
    listed = sh(rt"""
set -e; cd {zookeeper.home}
files=$(find -L . \( {skipped} \) -prune -o -type f \( -path './bin/*' -o -name '*.jar' \) -print)
listed() {{
  printf '%s\n' "$files" | LC_ALL=C sort || return
  for file in ./conf/log4j.properties ./conf/logback.xml; do [ ! -f "$file" ] || echo "$file"; done
}}
""")
    return listed + _DIGEST, listed + _ARCHIVE


def save_zookeeper(harvest: Harvest, hosts: Hosts, host: str, version: str) -> None:
    """Add an archive of a host's ZooKeeper to `harvest`, or reuse an earlier equal one. Raises RunbookError."""
    scripts = zookeeper_scripts(hosts.site.on(host))
    _save_files(harvest, hosts, host, zookeeper_file(version), "ZooKeeper's directory", scripts)


def installed_scripts(files: InstalledFiles) -> tuple[str, str]:
    """Return the sh texts that print a digest of installed files, and an archive of them. Links become copies."""
    listed = sh(rt"""
set -e; cd /
paths=$({files.listing})
files=$(printf '%s\n' "$paths" | while IFS= read -r path; do [ ! -f ".$path" ] || printf '%s\n' ".$path"; done)
[ -n "$files" ] || {{ echo 'none of its files was found' >&2; exit 1; }}
listed() {{ printf '%s\n' "$files" | LC_ALL=C sort -u; }}
""")
    return listed + _INSTALLED_DIGEST, listed + _INSTALLED_ARCHIVE


def save_installed(harvest: Harvest, hosts: Hosts, host: str, files: InstalledFiles) -> None:
    """Add an archive of installed files to `harvest`, or reuse an earlier equal one. Raises RunbookError."""
    _save_files(harvest, hosts, host, files.file, str(files), installed_scripts(files))


def _save_files(harvest: Harvest, hosts: Hosts, host: str, file: str, title: str, scripts: tuple[str, str]) -> None:
    digest, archive = scripts
    checksum, _, paths = hosts.only(host).run_checked(digest)[host].partition("\n")
    identity, listed = checksum[:64], paths.splitlines()
    if not harvest.reuse(file, identity, counted=True):
        parser = partial(parse_zookeeper, identity, listed=listed)
        stream = read_stream(hosts.session(host), archive, title)
        with closing(stream):
            harvest.add(file, identity, stream, parser, host, **{COUNT: len(listed)})


def image_script(image: UsedImage) -> Sh:
    name = image.tag or image.id
    return sh(t"""\
docker save {name} || exit
[ "$(docker inspect --type image -f '{{{{.Id}}}}' {name})" = {image.id} ] || {{ echo the tag was moved >&2; exit 1; }}
""")


def save_image(harvest: Harvest, hosts: Hosts, host: str, image: UsedImage) -> None:
    """Add an image to `harvest`: an earlier backup's archive, else `docker save` on `host`. Raises RunbookError."""
    if not harvest.reuse(image.file, image.id):
        # Docker copies all layers before it prints the first byte.
        stream = read_stream(hosts.session(host), image_script(image), f"image {image}", silence=UPLOAD_DEADLINE)
        with closing(stream):
            harvest.add(image.file, image.id, stream, parse_image, host)
