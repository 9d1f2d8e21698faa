"""Find the MySQL server in a container, and run the container's own programs against it.

The password is the first line of the programs' standard input, as in `client.exec_script`.

Sources: the references of mysqldump and mysql (MySQL 5.7 and 8.4, MariaDB 10.11).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from runbook._util.shell_text import Sh, quote, sh
from runbook._util.wording import plural
from runbook.engine.hosts import Hosts
from runbook.errors import HostUnreachable, NotReady
from runbook.hosts.facts.containers import ContainerDetails, mounted_path
from runbook.hosts.ssh.full_disks import DOCKER_ROOT
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import heredoc
from runbook.hosts.ssh.streams import read_stream, write_stream
from runbook.services.mysql.client import CONNECT_TIMEOUT, Account
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.items import SqlItem, encoded
from runbook.services.mysql.steps import data_host
from runbook.site.mysql_definition import DATA

CLIENT = ("mysql", "mariadb")

_DUMP_OPTIONS = ("--hex-blob", "--no-tablespaces", "--skip-triggers", "--single-transaction")
_INSIDE = """\
IFS= read -r MYSQL_PWD && export MYSQL_PWD || exit 1
program=$(command -v "$1" || command -v "$2") || { echo "the image has neither $1 nor $2" >&2; exit 1; }
shift 2
if "$program" --no-defaults --help | grep -q set-gtid-purged; then set -- --set-gtid-purged=OFF "$@"; fi
exec "$program" --no-defaults --protocol=TCP --host=127.0.0.1 --default-character-set=utf8mb4 \\
  --max-allowed-packet=1G "$@"
"""
_LINK = """\
cd "$1" || exit 1
while IFS= read -r pattern; do
  for file in $pattern; do
    [ -f "$file" ] || continue
    kept=${file%%/*}.${file#*/}.$2
    # A link needs neither room nor readable blocks. A database on another file system can only be copied.
    [ -e "$kept" ] || ln -L -- "$file" "$kept" 2>/dev/null || cp -p -- "$file" "$kept" || exit 1
    echo "$kept"
  done
done
"""


def find_data_directory(container: ContainerDetails | None) -> str:
    """Return the directory of the host that has a server's data. Without a volume, that is Docker's own."""
    mounts = container.mounts if container else {}
    return mounted_path(mounts, DATA) or DOCKER_ROOT


@dataclass(frozen=True)
class ContainedServer:
    """The server in a container. `port` is the one inside it. Methods raise StepFailed and HostUnreachable.

    `directory`: where the host keeps its data.
    """

    session: SshSession
    container: str
    port: int
    account: Account
    is_scratch: bool = field(default=False, kw_only=True)
    directory: str = field(default=DOCKER_ROOT, kw_only=True)

    @classmethod
    def of(cls, hosts: Hosts) -> ContainedServer:
        """Return the server of the site, without asking Marathon. Raises NotReady, SecretError and HostUnreachable."""
        site, name = hosts.site, data_host(hosts.site).name
        host = DataHost.ask(hosts)
        if isinstance(host.problem, HostUnreachable):
            way_out = f"if {name} is lost, set mysql.host to another host, roll out chapter 6, and restore the database"
            host.problem.hint = f"{host.problem.hint or 'bring it back'}; {way_out} (docs/how-to/own-apps.md)"
        if host.problem:
            raise host.problem
        running = [container for container in host.of_app(site) if container.running]
        if len(running) != 1:
            message = f"{name}: {plural(len(running), 'container')} of {site.mysql.app} running, expected 1"
            raise NotReady(
                message, "apply chapter 6 if MySQL is not deployed; otherwise `runbook status SITE` shows the cause"
            )
        [container], port = running, site.mysql.container_port
        directory = find_data_directory(container.details)
        return cls(hosts.session(name), container.id, port, Account.root(site), directory=directory)

    def ping(self) -> None:
        """Log in once, to check that the server answers."""
        list(read_stream(self.session, self.ping_script(), "query MySQL"))

    def free_bytes(self, directory: str) -> int:
        """Return the free space of a directory in the container; 0 if it is unknown."""
        output = b"".join(read_stream(self.session, self.free_script(directory), "examine MySQL's disk")).strip()
        return int(output) * 1024 if output.isdigit() else 0

    def dump(self, table: SqlItem) -> Iterator[bytes]:
        """Yield what mysqldump prints of a table, for a comparison with a backup of format 1."""
        return read_stream(self.session, self.dump_script(table), f"compare {table}")

    def copy_file(self, source: str, target: str) -> None:
        """Copy a file in the container, with its owner, unless `target` exists. The caller holds the host's lock."""
        write_stream(self.session, self.copy_script(source, target), (), f"create {target}", exclusive=False)

    def link_files(self, directory: str, patterns: Sequence[str], suffix: str) -> list[str]:
        """Link each file `DATABASE/NAME` that matches a pattern as `DATABASE.NAME.suffix`, and return the new names.

        `directory` is the data directory in the container. The caller holds the host's lock.
        """
        lines = [f"{pattern}\n".encode() for pattern in patterns]
        script = self.link_script(directory, suffix)
        return write_stream(self.session, script, lines, "keep the files of unsaved tables", exclusive=False).split()

    def link_script(self, directory: str, suffix: str) -> Sh:
        return sh(t"docker exec -i {self.container} sh -c {quote(_LINK)} sh {directory} {suffix}\n")

    def copy_script(self, source: str, target: str) -> Sh:
        return sh(t"cat >/dev/null\ndocker exec -i {self.container} cp -pn {source} {target}\n")

    def ping_script(self) -> Sh:
        return self._with_password(self.command(CLIENT, (f"--connect-timeout={CONNECT_TIMEOUT}",)))

    def free_script(self, directory: str) -> Sh:
        """Return the sh text that prints the free kB."""
        return sh(t"docker exec -i {self.container} df -Pk {directory} | awk 'END {{ print $4 }}'\n")

    def dump_script(self, table: SqlItem) -> Sh:
        options = (*_DUMP_OPTIONS, "--", table.database, table.name)
        return self._with_password(self.command(("mysqldump", "mariadb-dump"), options))

    def command(self, names: tuple[str, str], options: Sequence[str]) -> Sh:
        """Return the sh command that runs the first of two programs that the image has."""
        arguments = (*names, f"--port={self.port}", f"--user={self.account.user}", *options)
        return sh(t"docker exec -i {self.container} sh -c {quote(_INSIDE)} sh {arguments}")

    def _with_password(self, command: Sh) -> Sh:
        line = heredoc(encoded(f"{self.account.password.reveal()}\n"))
        return sh(t"{{ base64 -d {line}\n}} | {command}\n")
