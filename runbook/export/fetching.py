"""Build the script that downloads an app's URIs into its sandbox. Source: Mesos' `src/launcher/fetcher.cpp`."""

import posixpath
import shlex

from runbook.export.model import SANDBOX, Executable, FetchedFile, SecretKey

_COMPRESSIONS = {"z": (".tgz", ".tar.gz"), "j": (".tbz2", ".tar.bz2"), "J": (".txz", ".tar.xz")}


def fetch_script(container: Executable, owner: str) -> str:
    """Return the shell script that fills the sandbox as Mesos does, and gives it to `owner` unless that is empty.

    The script runs as root, and may run again. A secret URL is in its variable. Unpacked files keep their modes.
    """
    lines = ["set -e", "umask 022", f"cd {SANDBOX}", "chmod 777 ."]  # like an emptyDir: the user may be unknown
    for download in container.downloads:
        lines += _build_download_commands(download)
    for mount in container.mounts:
        if mount.kind == "sandbox":
            lines.append(
                f"[ -e {_quote_relative_path(mount.source)} ] || mkdir -p {_quote_relative_path(mount.source)}"
            )
    if owner:
        lines.append(f"chown -hR {owner} .")
    return "".join(f"{line}\n" for line in lines)


def _quote_relative_path(name: str) -> str:
    return shlex.quote(f"./{name}")


def _build_download_commands(download: FetchedFile) -> list[str]:
    """Return the shell commands that download one file, and unpack it or make it executable as Mesos does."""
    file = _quote_relative_path(download.file)
    directory, name = posixpath.split(download.file)
    url = f'"${download.uri.key}"' if isinstance(download.uri, SecretKey) else shlex.quote(download.uri)
    lines = [f"mkdir -p {_quote_relative_path(directory)}"] if directory else []
    # Compose fetches at each `up`, while the app may be running or reading the file.
    lines += [f"wget -q -O .fetching {url}", f"mv -f .fetching {file}"]
    compression = next((flag for flag, ends in _COMPRESSIONS.items() if name.endswith(ends)), "")
    if download.executable:
        lines.append(f"chmod 755 {file}")
    elif download.extract and compression:
        # BusyBox does not always detect a compression. Mesos' tar did, even if the name was wrong.
        lines.append(f"tar -x{compression}f {file} || tar -xf {file}")
    elif download.extract and name.endswith(".tar"):
        lines.append(f"tar -xf {file}")
    elif download.extract and name.endswith(".zip"):
        lines.append(f"unzip -oq {file}")
    elif download.extract and name.endswith(".gz"):
        lines.append(f"gzip -dc < {file} > {_quote_relative_path(name.removesuffix('.gz'))}")
    return lines
