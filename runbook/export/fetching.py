"""Build the script that downloads an app's URIs into its sandbox. Source: Mesos' `src/launcher/fetcher.cpp`."""

import posixpath

from runbook._util.shell_text import Sh, sh
from runbook.export.model import SANDBOX, Executable, FetchedFile, SecretKey

_COMPRESSIONS = {"z": (".tgz", ".tar.gz"), "j": (".tbz2", ".tar.bz2"), "J": (".txz", ".tar.xz")}


def fetch_script(container: Executable, owner: str) -> str:
    """Return the shell script that fills the sandbox as Mesos does, and gives it to `owner` unless that is empty.

    The script runs as root, and may run again. A secret URL is in its variable. Unpacked files keep their modes.
    """
    # The mode is that of an emptyDir: the user may be unknown.
    lines = [Sh("set -e"), Sh("umask 022"), sh(t"cd {SANDBOX}"), Sh("chmod 777 .")]
    for download in container.downloads:
        lines += _build_download_commands(download)
    for mount in container.mounts:
        if mount.kind == "sandbox":
            source = f"./{mount.source}"
            lines.append(sh(t"[ -e {source} ] || mkdir -p {source}"))
    if owner:
        lines.append(sh(t"chown -hR {owner} ."))
    return "\n".join([*lines, ""])


def _build_download_commands(download: FetchedFile) -> list[Sh]:
    """Return the shell commands that download one file, and unpack it or make it executable as Mesos does."""
    file = f"./{download.file}"
    directory, name = posixpath.split(download.file)
    url = sh(t'"${Sh(download.uri.key)}"') if isinstance(download.uri, SecretKey) else download.uri
    lines = [sh(t"mkdir -p {f'./{directory}'}")] if directory else []
    # Compose fetches at each `up`, while the app may be running or reading the file.
    lines += [sh(t"wget -q -O .fetching {url}"), sh(t"mv -f .fetching {file}")]
    compression = next((flag for flag, ends in _COMPRESSIONS.items() if name.endswith(ends)), "")
    if download.executable:
        lines.append(sh(t"chmod 755 {file}"))
    elif download.extract and compression:
        # BusyBox does not always detect a compression. Mesos' tar did, even if the name was wrong.
        lines.append(sh(t"tar -x{compression}f {file} || tar -xf {file}"))
    elif download.extract and name.endswith(".tar"):
        lines.append(sh(t"tar -xf {file}"))
    elif download.extract and name.endswith(".zip"):
        lines.append(sh(t"unzip -oq {file}"))
    elif download.extract and name.endswith(".gz"):
        unpacked = f"./{name.removesuffix('.gz')}"
        lines.append(sh(t"gzip -dc < {file} > {unpacked}"))
    return lines
