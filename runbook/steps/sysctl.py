"""Kernel parameters that are set at once, and again at every boot.

Sources: sysctl.d(5) and src/sysctl/sysctl.c of systemd 219; `--system` in sysctl(8); tuned.conf(5).
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change, ChangePayload, ChangeUndo
from runbook.engine.diff import ABSENT, before_after
from runbook.engine.step import FactStep
from runbook.errors import StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, FileTree, text_of
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.units import Unit
from runbook.steps.files import Absent, File

KERNEL = "/proc/sys"
SYSCTL_CONF = "/etc/sysctl.conf"
DIRECTORIES = ("/etc/sysctl.d", "/run/sysctl.d", "/usr/local/lib/sysctl.d", "/usr/lib/sysctl.d")
"""The boot reads their files in the order of the names. Of two files with one name, it reads only the first."""
TUNED = ("/etc/tuned", "/usr/lib/tuned")

FORWARDING, LOCAL_PORTS = "net.ipv4.ip_forward", "net.ipv4.ip_local_port_range"
FEWEST_PORTS = 256
"""The smallest range of `LOCAL_PORTS` that is no fault."""

_INTERFACES = "/proc/net/dev"
_OF_INTERFACES = re.compile(r"net\.(ipv[46])\.(conf\..*|ip_forward)")
_DISABLED = "# overridden by runbook: "
_FORMER = "# former value: "


@dataclass(frozen=True)
class Sysctl(FactStep):
    """A kernel parameter, in the running kernel and in `/etc/sysctl.d/zz-runbook-NAME.conf`.

    value: a number, or a text such as `"4096 87380 6291456"`. Tabs and spaces between fields are equivalent.
    absent: remove the file, and restore the value that the kernel had before the file was created.

    Another value in /etc/sysctl.conf is commented out, until `absent` restores it. The step fails if a later file or
    tuned would override the value at boot. If the kernel refuses the value, nothing changes. A parameter of a module
    survives a reboot only if the module is listed in /etc/modules-load.d. The rollback of a restart does not undo it.

    A value that `status` would report as a fault needs the gate `change-setting`: forwarding turned off on a host with
    Docker's bridge, and fewer than 256 local ports. If a kernel was installed while the file existed, its initramfs has
    a copy: after `absent`, run `dracut -f`.
    """

    name: str
    value: int | str | None = None
    absent: bool = field(default=False, kw_only=True)

    def __post_init__(self) -> None:
        if not isinstance(self.name, str) or not re.fullmatch(r"[a-z]+\.[\w:@-]+([./][\w:@-]+)*", self.name, re.ASCII):
            raise ValueError(f"{self.name!r} is not the name of a kernel parameter, such as 'vm.swappiness'")
        is_line = type(self.value) in (int, str) and str(self.value).replace("\t", " ").isprintable()
        if not is_line and not self.absent:
            raise ValueError(f"sysctl {self.name}: expected a whole number or one line of text, got {self.value!r}")

    @property
    def label(self) -> str:
        return f"sysctl {self.name}"

    @property
    def path(self) -> str:
        """The file that sets the parameter at boot. Its name sorts after 99-sysctl.conf, and after most others."""
        return f"{DIRECTORIES[0]}/zz-runbook-{self.name.replace('/', '+')}.conf"

    @property
    def touches(self) -> frozenset[str]:
        is_of_all = self.name == FORWARDING or ".conf.all." in self.name
        return frozenset({self.path, SYSCTL_CONF, *(self._coupled if is_of_all else ())})

    @property
    def reads(self) -> frozenset[str]:
        """Not sysctl.conf: the script edits single lines of it, so several of these steps fit into one wave."""
        return frozenset({self.path, *self._coupled})

    @property
    def _coupled(self) -> list[str]:
        """The directory of the interfaces' parameters, if it is one. Setting one for all interfaces resets others."""
        found = _OF_INTERFACES.fullmatch(self.name)
        return [f"{KERNEL}/net/{found[1]}/conf"] if found else []

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        texts = map(FileText, (self._kernel_path, SYSCTL_CONF, f"{TUNED[0]}/active_profile"))
        return (*texts, *map(FileTree, DIRECTORIES), *self._build_file_step("").needed_facts)

    @property
    def _kernel_path(self) -> str:
        """The path below /proc/sys. A slash in a name stands for a dot, as in `net.ipv4.conf.eth0/1.rp_filter`."""
        return f"{KERNEL}/{self.name.translate(str.maketrans('./', '/.'))}"

    @property
    def _desired(self) -> str:
        return _join_fields(str(self.value))

    @property
    def _assignment(self) -> str:
        return _match_assignment(self.name)

    def _build_file_step(self, former: str) -> File | Absent:
        if self.absent:
            return Absent(self.path)
        return File(
            self.path, f"# Managed by runbook.\n{_FORMER}{former}\n{self.name} = {self._desired}\n", mode="0644"
        )

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change of the running value and the files. Raises StepFailed if the value could not last."""
        current = self._read_kernel(host)
        own_file = text_of(host, self.path) or ""
        noted = re.search(f"(?m)^{_FORMER}(.*)$", own_file)
        former = noted[1] if noted else current or ""
        main_file = text_of(host, SYSCTL_CONF) or ""
        if self.absent:
            desired = former
            lines = re.findall(f"(?m)^{_DISABLED}({self._assignment}.*)$", main_file)
            old, new = _DISABLED, ""
        else:
            self._refuse_overrides(host)
            desired = self._desired
            lines = self._find_conflicts(main_file)
            old, new = "", _DISABLED
        actions, diff, scripts = [], "", []
        if current is not None and current != desired:
            actions.append(f"set to {desired}")
            diff += before_after({self.name: (current, desired)})
            scripts.append(self._build_set_script(desired))
        file = self._build_file_step(former)
        if written := file.plan_on(host, pending):
            actions.append("remove its file" if self.absent else "save for the next boot")
            saved = "; ".join(line for line in own_file.splitlines() if not line.startswith("#")) or ABSENT
            diff += before_after({self.path: (saved, ABSENT if self.absent else f"{self.name} = {desired}")})
        if lines:  # `sysctl --system`, which tuned runs, reads this file after all others
            actions.append(f"edit {SYSCTL_CONF}")
            diff += "".join(before_after({SYSCTL_CONF: (old + line, new + line)}) for line in lines)
        if not actions:
            return None
        if written:
            scripts.append(sh(t"(\n{Sh(file.script(written))})\n[ $? = 0 ] || exit 1\n"))
        if lines:
            expression = f"s,^{old}({self._assignment}),{new}\\1,"
            scripts.append(sh(t"{MAIN}sed -r -i --follow-symlinks {expression} {SYSCTL_CONF}\n"))
        undo = ChangeUndo(outlasts_rollback=True)
        change = Change(", ".join(actions), diff, payload=ChangePayload(shell=Sh("").join(scripts)), undo=undo)
        if harm := find_harm(host, self.name, desired):
            return replace(change, gate="change-setting", consequence=f"set {self.name} to {desired}: {harm}")
        return change

    def _read_kernel(self, host: HostFacts) -> str | None:
        """Return the running value; None if an `absent` parameter is unknown. Raises StepFailed if it is no setting."""
        file = host.value(FileText(self._kernel_path))
        if file is None and self.absent:
            return None
        if file is None:
            raise StepFailed(f"the kernel has no parameter {self.name}", "correct the name, or load its module first")
        if file.kind != "file" or file.mode & 0o600 != 0o600:
            raise StepFailed(f"{self.name} is not a parameter that can be read and set", "see `sysctl -a` on the host")
        return _join_fields(file.text)

    def _find_conflicts(self, text: str) -> list[str]:
        """Return the lines of `text` that set the parameter, unless the last of them has the desired value."""
        lines = [line for line in text.splitlines() if re.match(self._assignment, line)]
        if lines and _join_fields(lines[-1].partition("=")[2]).strip('"') == self._desired:
            return []
        return lines

    def _refuse_overrides(self, host: HostFacts) -> None:
        """Raise StepFailed if a later file or the profile of tuned sets another value at boot."""
        for name, file in _read_boot_files(host).items():
            if name > self.path.rpartition("/")[2] and (lines := self._find_conflicts(file.text)):
                raise StepFailed(f"{file.path} would override it at boot: {lines[-1]}", "remove that line first")
        for path, text in _read_tuned_profiles(host).items():
            if lines := self._find_conflicts(text):
                hint = f"give it the same value in a profile of your own, below {TUNED[0]}, and activate that"
                raise StepFailed(f"tuned would override it at boot: {path} has {lines[-1]}", hint)
            if re.search(f"(?m)^{self._assignment}", text):
                break

    def _build_set_script(self, value: str) -> Sh:
        path = self._kernel_path
        # The kernel may take some fields of a value and refuse the next, or store another value. Any failure, also of
        # the files that follow, restores the former value.
        script = sh(t"""\
kernel={path}; former=$(cat "$kernel") || exit 1
trap '[ $? = 0 ] || printf "%s\\n" "$former" > "$kernel"' EXIT
trap 'exit 1' HUP INT TERM
{MAIN}printf '%s\\n' {value} > {path} || {{ echo "the kernel refuses the value: correct it" >&2; exit 1; }}
set -f; set -- $(cat "$kernel"); set +f
[ "$*" = {value} ] || {{ echo "the kernel stores the value as '$*': write it in that form" >&2; exit 1; }}
""")
        if self.name.startswith("net."):  # a container has its own network
            return script
        return sh(t"""\
if [ -e /run/systemd/container ] && [ "$(stat -f -c %T {path})" = proc ]; then
  echo "the host is a container, and shares this parameter with its machine: set it there" >&2; exit 1
fi
{script}""")

    def rewrites(self, change: Change) -> Sequence[str]:
        """Return no files: a rollback that restored only them would change the kernel at some later boot."""
        return ()

    def reviewed(self, change: Change) -> Sequence[str]:
        """Return the desired state. The diff also has the former value, which may change after a plan."""
        return ("absent" if self.absent else self._desired,)

    def script(self, change: Change) -> str:
        return change.payload.shell


def find_harm(host: HostFacts, name: str, value: str) -> str:
    """Return what a value of a parameter breaks on a host; empty if nothing is known. `status` uses it too."""
    numbers = [int(word) for word in value.split() if word.isdecimal()]
    is_forwarding = name in (FORWARDING, "net.ipv4.conf.all.forwarding")
    if is_forwarding and numbers == [0] and "docker0:" in (text_of(host, _INTERFACES) or ""):
        return "other hosts can no longer reach the containers on Docker's bridge"
    if name == LOCAL_PORTS and len(numbers) == 2 and numbers[1] - numbers[0] < FEWEST_PORTS:
        return "too few ports are left for outgoing connections"
    return ""


def find_boot_file(host: HostFacts, name: str) -> str:
    """Return the path of the last file that sets a parameter at boot; empty if none does."""
    texts = {file.path: file.text for _, file in sorted(_read_boot_files(host).items())}
    ordered = {SYSCTL_CONF: text_of(host, SYSCTL_CONF) or ""} | texts
    return next(
        (path for path, text in reversed(ordered.items()) if re.search(f"(?m)^{_match_assignment(name)}", text)), ""
    )


def _read_boot_files(host: HostFacts) -> dict[str, HostFile]:
    """Return by name the files of `DIRECTORIES` that the boot reads."""
    files: dict[str, HostFile] = {}
    for directory in reversed(DIRECTORIES):
        entries = host.value(FileTree(directory)) or ()
        files |= {file.name: file for file in entries if file.path == f"{directory}/{file.name}"}
    return {name: file for name, file in files.items() if name.endswith(".conf") and file.kind == "file"}


def _match_assignment(name: str) -> str:
    """Return the start of a line that sets a parameter, as a pattern for both Python and `sed -r`."""
    return rf"\s*-?{re.sub('[./]', '[./]', name)}\s*="


def _join_fields(value: str) -> str:
    """Return a value with one space between its fields. The kernel prints tabs."""
    return " ".join(value.split())


def _read_tuned_profiles(host: HostFacts) -> dict[str, str]:
    """Return by path the profiles that tuned applies after sysctl.d, each before those that it includes."""
    names = (text_of(host, f"{TUNED[0]}/active_profile") or "").split()
    if not names or re.search(r"(?mi)^reapply_sysctl\s*=\s*[1ty]", text_of(host, f"{TUNED[0]}/tuned-main.conf") or ""):
        return {}
    unit = host.value(Unit("tuned"))
    if unit is None or unit.enablement != "enabled":
        return {}
    profiles: dict[str, str] = {}
    while names:
        name = names.pop()
        files = host.existing(FileText(f"{directory}/{name}/tuned.conf") for directory in TUNED)
        if file := next((file for file in files if file.path not in profiles), None):
            profiles[file.path] = file.text
            names += re.findall(r"(?m)^include\s*=\s*(\S+)", file.text)
    return profiles
