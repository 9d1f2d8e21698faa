"""Saved packages with the rpm in PATH, which gets a database of its own and installs below the test's directory."""

import io
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from runbook._util.hashing import file_sha256
from runbook.errors import StepFailed
from runbook.operations.backup.software.packages import OMITTED
from runbook.operations.backup.software.parsing import parse_package, parsed
from runbook.operations.backup.software.rebuilding import Rebuild
from runbook.site.software import SavedPackage, Software, SoftwareContents
from runbook.steps import Package
from tests.support.hosts.local import ME, MY_GROUP, LocalHost
from tests.support.needs import needs_program

pytestmark = [pytest.mark.long(part="variants"), *needs_program("rpm", "rpmbuild").marks]

SPEC = """\
Name: {name}
Version: 1
Release: {release}
Summary: A test
License: MIT
BuildArch: noarch
AutoReqProv: no
{requires}
%description
%install
{install}
%files
%defattr(-, {owner})
{files}
"""


@dataclass
class PrivateRpm:
    """Runs rpm, and builds packages in `top`."""

    top: Path
    host: LocalHost

    def __call__(self, *arguments: str | Path) -> str:
        return subprocess.check_output([self.top / "bin/rpm", *arguments], text=True)

    def build(self, name: str, release: int, requires: str = "", setting: Path | None = None) -> Path:
        """Return a package. Its configuration file `setting` has the content 1, and it owns no directory."""
        install = f"mkdir -p %buildroot{setting.parent}; echo 1 > %buildroot{setting}" if setting else ""
        files = f"%config(noreplace) {setting}" if setting else ""
        fields = {"requires": requires and f"Requires: {requires}", "owner": f"{ME}, {MY_GROUP}"}
        spec = self.top / "test.spec"
        spec.write_text(SPEC.format(name=name, release=release, install=install, files=files, **fields))
        macros = [f"--define={macro} {self.top}/build" for macro in ("_topdir", "_tmppath", "_dbpath")]
        subprocess.run(["rpmbuild", "--quiet", *macros, "--define=__os_install_post :", "-bb", spec], check=True)
        return self.top / f"build/RPMS/noarch/{name}-1-{release}.noarch.rpm"

    def roll_out(self, files: dict[str, Path]) -> None:
        """Apply the step for the saved package `mesos`, which needs the other files."""
        needs = tuple(str(file) for name, file in files.items() if name != "mesos")
        saved = (SavedPackage(str(file), file_sha256(file), name, name, needs=needs) for name, file in files.items())
        step = Package("mesos", software=Software(self.top, SoftwareContents(packages=tuple(saved))))
        change = self.host.plan(step)
        assert change is not None
        in_place = tuple(replace(upload, remote=str(upload.local)) for upload in change.payload.uploads)
        frame = self.host.make(step, replace(change, payload=replace(change.payload, uploads=in_place)))
        assert frame.status == 0, frame
        assert self.host.plan(step) is None


@pytest.fixture
def rpm(host: LocalHost, program: Callable[[str, str], None], tmp_path: Path) -> PrivateRpm:
    program("rpm", f'exec {shutil.which("rpm")} --dbpath {tmp_path}/database "$@"')
    return PrivateRpm(tmp_path, host)


@pytest.mark.parametrize("release", [19, 23])
def test_a_host_of_another_update_level_takes_a_dependency_from_its_own_medium(rpm: PrivateRpm, release: int) -> None:
    saved = {"mesos": rpm.build("mesos", 1, "sasl-md5"), "sasl-md5": rpm.build("sasl-md5", 19, "sasl-lib = 1-19")}
    rpm("-i", rpm.build("sasl-lib", release))
    if release == 23:
        with pytest.raises(StepFailed, match="the saved sasl-md5 requires sasl-lib 1-19, but the host has 1-23"):
            rpm.roll_out(saved)
        rpm("-i", rpm.build("sasl-md5", 23, "sasl-lib = 1-23"))
    rpm.roll_out(saved)
    assert rpm("-q", "sasl-md5") == f"sasl-md5-1-{release}.noarch\n"


def test_an_upgrade_of_a_rebuilt_package_keeps_the_quorum(rpm: PrivateRpm, tmp_path: Path) -> None:
    quorum = tmp_path / "etc/mesos-master/quorum"
    rpm("-i", rpm.build("mesos", 1, setting=quorum))
    rebuild = Rebuild(bytes.fromhex(rpm("-q", "--qf", "%{HEADERIMMUTABLE}", "mesos")))
    omitted = [f"{tmp_path}{pattern}" for pattern in OMITTED]
    chunks = rebuild.package("mesos", [(str(quorum), 2, io.BytesIO(b"2\n"))], io.BytesIO(), omitted)
    rebuilt = tmp_path / "rebuilt.rpm"
    rebuilt.write_bytes(b"".join(parsed(chunks, parse_package, "test")))
    rpm("-e", "mesos")
    shutil.rmtree(tmp_path / "etc")

    rpm.roll_out({"mesos": rebuilt})
    quorum.write_text("2\n")  # as chapter 2 does, which needs the directory
    rpm("-U", rpm.build("mesos", 2, setting=quorum))
    assert quorum.read_text() == "2\n"
