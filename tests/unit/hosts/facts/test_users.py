"""Users and their access, the addresses of names, and the ends of files, on this machine and in broken outputs."""

import shutil
import subprocess
from pathlib import Path

import pytest

from runbook.hosts.facts import Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.files import FileEnds
from runbook.hosts.facts.names import NameAddresses, resolved_names
from runbook.hosts.facts.users import DeniedPaths, UserName, reader_name
from tests.support.hosts.local import ME, PRESENT, LocalHost
from tests.support.models.given_facts import printing
from tests.support.needs import needs_root


@pytest.fixture(params=PRESENT)
def facts(request: pytest.FixtureRequest, tmp_path: Path) -> HostFacts:
    return LocalHost(request.param, tmp_path).facts()


def test_a_user_exists_or_is_missing(facts: HostFacts) -> None:
    assert (facts[UserName("0")], facts[UserName("no-such-user")]) == (Found("root"), Missing())
    assert reader_name(facts) == ME


def test_the_denied_paths_are_named(facts: HostFacts, tmp_path: Path) -> None:
    absent = f"{tmp_path}/no such file"
    assert facts[DeniedPaths("", (str(tmp_path), absent), ("/etc/passwd",))] == Found((absent,))
    assert isinstance(facts[DeniedPaths("no-such-user", ("/",))], Unknown)


def test_only_names_are_resolved(facts: HostFacts) -> None:
    assert resolved_names(facts, ["localhost", "192.0.2.1", "-x"]) == {"localhost": ("127.0.0.1",)}


def test_the_ends_of_files(facts: HostFacts, tmp_path: Path) -> None:
    contents = {"empty": b"", "short one": b"a\n", "long": b"\n\0" + bytes(range(20)) + b"\n"}
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    asked = [FileEnds(f"{tmp_path}/{name}") for name in (*contents, "absent")]
    assert facts.existing(asked) == [(content[:8], content[-8:]) for content in contents.values()]
    (tmp_path / "alone").write_bytes(b"a")
    assert facts[FileEnds(f"{tmp_path}/alone")] == Found((b"a", b"a"))
    assert isinstance(facts[FileEnds(str(tmp_path))], Unknown)


@pytest.mark.parametrize("fact", [UserName("zk"), DeniedPaths("zk", ("/a",)), NameAddresses("a"), FileEnds("/a")])
@pytest.mark.parametrize("printed", [Fetched(0), Fetched(0, "babble\n"), Fetched(1), Fetched(2, "", "it failed")])
def test_output_that_proves_nothing_is_unknown(fact: AnyFact, printed: Fetched) -> None:
    assert isinstance(printing({type(fact): printed})[fact], Unknown)


@needs_root
def test_su_stands_in_for_runuser(tmp_path: Path) -> None:
    for program in ("sh", "su"):
        (tmp_path / program).symlink_to(shutil.which(program))
    fact = DeniedPaths("nobody", ("/etc/passwd",), ("/etc/group",))
    command = ["sh", "-c", fact.script, "sh", *fact.arguments]
    output = subprocess.check_output(command, env={"PATH": str(tmp_path)}, text=True)
    assert fact.read(Fetched(0, output)) == ("/etc/passwd",)
