"""`runbook bundle`. tests/payloads/bundles has a bundle of each format."""

import gzip
import io
import json
import subprocess
import tarfile
from pathlib import Path

import pyrage
import pytest
from click.testing import CliRunner
from packaging.requirements import Requirement

from runbook.cli import main
from runbook.errors import BackupError
from runbook.operations.bundle import sources
from runbook.operations.bundle.archive import Member, wrong_sizes
from runbook.operations.bundle.contents import FORMAT, LIST, STATEMENT, statement
from runbook.records import record
from runbook.signing.envelope import Envelope
from runbook.site.software import Software
from runbook.store import Recipients
from tests.support.needs import needs_program
from tests.support.samples.saved_software import SAMPLE, back_up, image, software_files, tar

BUNDLES = Path(__file__).parents[3] / "payloads" / "bundles"
MAKE = "make backups --no-wheels --no-repository"


@pytest.fixture(autouse=True)
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    back_up(tmp_path / "backups", "shop:1")


def bundle(arguments: str, status: int = 0) -> str:
    result = CliRunner().invoke(main, ["bundle", *arguments.split()], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def members(path: str) -> dict[str, bytes]:
    with tarfile.open(path) as archive:
        return {member.name: file.read() for member in archive if (file := archive.extractfile(member))}


def test_tar_alone_unpacks_software_wheels_and_notebooks_but_no_data() -> None:
    Path("wheels").mkdir()
    Path("wheels/runbook-1-py3-none-any.whl").write_text("a wheel")
    bundle("make backups --to b.tar --wheels wheels --no-repository")
    assert Path("b.tar").stat().st_mode & 0o077 == 0
    assert b"confidential" not in Path("b.tar").read_bytes()
    Path("out").mkdir()
    subprocess.run(["tar", "-xf", "b.tar", "-C", "out"], check=True, capture_output=True)
    assert "intact; not signed" in bundle("verify out")
    assert {path.name for path in Path("out").iterdir()} == {
        LIST,
        STATEMENT,
        "software",
        "parameters",
        "wheels",
        "notebooks",
    }
    assert Software.read(Path("out/software")).image("shop:1")
    Path("out/software/packages/apr.rpm").unlink()
    assert "software/packages/apr.rpm: missing" in bundle("verify out", 1)


@needs_program("createrepo_c")
def test_the_packages_are_a_yum_repository() -> None:
    bundle("make backups --to b.tar --no-wheels")
    primary = gzip.decompress(members("b.tar")["software/packages/repodata/primary.xml.gz"]).decode()
    assert '<location href="mesos.rpm"/>' in primary


@needs_program("createrepo_c")
def test_a_package_that_the_repository_would_lack_is_named(tmp_path: Path) -> None:
    members = [
        Member.of_file(f"{sources.PACKAGES}/good.rpm", SAMPLE),
        Member.of_bytes(f"{sources.PACKAGES}/b.rpm", b""),
    ]
    with pytest.raises(BackupError, match=r"createrepo_c cannot read b\.rpm:"):
        sources.repository(members, tmp_path)


def test_a_wheel_that_is_not_locked_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def pip(*command: str, hint: str) -> str:
        (tmp_path / "wheels").mkdir(exist_ok=True)
        (tmp_path / "wheels" / ("click-8.whl" if "download" in command else "runbook-1.whl")).write_text("a wheel")
        return ""

    monkeypatch.setattr(sources, "_run_program", pip)
    with pytest.raises(BackupError, match=r"the SHA-256 of click-8\.whl matches no hash"):
        sources.locked_wheels(tmp_path)
    assert {Requirement(line).name for line in (tmp_path / "pins.txt").read_text().splitlines()} > {"click", "pandas"}
    assert json.loads((tmp_path / "source/runbook/records/commit.json").read_text())["commit"] == record.source()[0]


def test_pip_is_not_taken_from_the_current_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "pip.py").write_text("open('ran', 'w').close()\nraise SystemExit(1)\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)
    monkeypatch.setattr(sources, "_copy_source", lambda scratch: "--no-such-option")  # ends pip before it builds
    with pytest.raises(BackupError, match="pip failed with exit status"):
        sources.locked_wheels(tmp_path)
    assert not (tmp_path / "ran").exists()


def test_parts_fit_their_size_and_a_missing_one_is_named() -> None:
    bundle(f"{MAKE} --to b.tar --part-size 100kB")
    first, second, *_ = parts = sorted(Path().glob("b.tar.*"))
    assert max(part.stat().st_size for part in parts) == 100_000
    assert "intact" in bundle(f"verify {second}")
    Path("joined.tar").write_bytes(b"".join(part.read_bytes() for part in parts))
    assert "intact" in bundle("verify joined.tar")
    assert f"{first} exists" in bundle(f"{MAKE} --to b.tar", 1)
    first.unlink()
    assert f"parts are missing: {first}" in bundle("verify b.tar", 1)


@pytest.mark.parametrize("index", [0, 1, -1])
def test_a_short_part_is_named_in_one_message(index: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "notebooks", lambda: [Member.of_bytes("notebooks/a", b"x" * 170_000)])
    bundle(f"{MAKE} --to b.tar --part-size 100kB")
    part = sorted(Path().glob("b.tar.*"))[index]
    part.write_bytes(part.read_bytes()[:-2000])
    fault, _ = bundle("verify b.tar", 1).splitlines()
    assert fault == f"{part}: 2,000 bytes too short: copy it again"
    assert fault in bundle("unpack b.tar --to out", 1)


@pytest.mark.parametrize(("sizes", "named"), [((9, 8, 5), "1"), ((9, 9, 4), "2"), ((8, 5), "0 or 1")])
def test_a_short_part_is_found_without_a_recorded_size(sizes: tuple[int, ...], named: str) -> None:
    parts = [Path(str(number)) for number in range(len(sizes))]
    for part, size in zip(parts, sizes, strict=True):
        part.write_bytes(bytes(size))
    assert wrong_sizes(parts, sum(sizes) + 1, 0) == {named: "1 byte too short: copy it again"}


def test_each_stage_is_named_without_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "locked_wheels", lambda scratch: scratch)
    output = bundle("make backups --to b.tar --no-repository")
    assert output.index("checking the software") < output.index("downloading the wheels") < output.index("writing")


def test_a_cut_image_that_was_saved_unparsed_is_named(tmp_path: Path) -> None:
    back_up(tmp_path / "backups", more={"software/images/cut.tar": image("shop:1")[:1024]})
    assert "warning: the bundle lacks software/images/cut.tar" in bundle(f"{MAKE} --to b.tar")


def test_since_ships_what_is_new_and_needs_the_earlier_bundle(tmp_path: Path) -> None:
    bundle(f"{MAKE} --to old.tar")
    back_up(tmp_path / "backups", "shop:1", "shop:2")
    bundle(f"{MAKE} --to new.tar --since old.tar")
    new = software_files("shop:2").keys() - software_files().keys()
    assert members("new.tar").keys() == {LIST, STATEMENT, "software/contents.json", f"software/{new.pop()}"}
    fault, _ = bundle("verify new.tar", 1).splitlines()
    assert fault.startswith("the earlier bundle site-")
    assert fault.endswith("name it with --with")
    assert "intact" in bundle("verify new.tar --with old.tar")
    assert "unpack it into out first" in bundle("unpack new.tar --to out", 1)
    assert not Path("out").exists()
    bundle("unpack old.tar --to out")
    assert "2 new files" in bundle("unpack new.tar --to out")
    assert "intact" in bundle("verify out")


def test_an_unpacking_that_was_killed_before_its_last_file_continues(tmp_path: Path) -> None:
    bundle("unpack backups --to out")
    earlier = Path("out", STATEMENT).read_bytes()
    back_up(tmp_path / "backups", "shop:1", "shop:2")
    bundle("unpack backups --to out")
    Path("out", STATEMENT).write_bytes(earlier)
    assert "0 new files" in bundle("unpack backups --to out")
    assert "intact" in bundle("verify out")


def test_an_edited_file_is_not_replaced() -> None:
    bundle("unpack backups --to out")
    assert "0 new files" in bundle("unpack backups --to out")
    Path("out/parameters/site.yml").write_text("name: edited\n")
    assert "site.yml would be overwritten" in bundle("unpack backups --to out", 1)
    assert Path("out/parameters/site.yml").read_text() == "name: edited\n"


def test_an_encrypted_backup_needs_its_key(tmp_path: Path) -> None:
    identity = pyrage.x25519.Identity.generate()
    Path("key").write_text(str(identity))
    back_up(tmp_path / "secret", recipients=Recipients.of([str(identity.to_public())]))
    assert "--identity" in bundle("unpack secret --to out", 1)
    bundle("unpack secret --to out --identity key")
    assert Path("out/software/packages/mesos.rpm").read_bytes() == software_files()["packages/mesos.rpm"]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("software/packages/mesos.rpm", b"other", "software/packages/mesos.rpm: damaged"),
        ("../outside", b"x", "../outside: not in the list of contents"),
        (LIST, b'{"format": 2}', "format 2 is not known"),
        (STATEMENT, Envelope(b"other").serialize(), "its list of contents was modified"),
    ],
    ids=["damaged", "unlisted", "format", "statement"],
)
def test_a_modified_bundle_is_refused_before_anything_is_written(name: str, content: bytes, message: str) -> None:
    bundle(f"{MAKE} --to b.tar")
    Path("bad.tar").write_bytes(tar(members("b.tar") | {name: content}))
    assert message in bundle("verify bad.tar", 1)
    assert message in bundle("unpack bad.tar --to out", 1)
    assert {path.name for path in Path().iterdir()} == {"backups", "b.tar", "bad.tar"}


@pytest.mark.parametrize("length", [0, 700, -3000])
def test_a_truncated_bundle_is_refused(length: int) -> None:
    bundle(f"{MAKE} --to b.tar")
    Path("b.tar").write_bytes(Path("b.tar").read_bytes()[:length])
    assert ("damaged" if length < 0 else "not a bundle") in bundle("verify b.tar", 1)


@pytest.mark.parametrize("name", ["../outside", "/outside", "a/../../outside"])
def test_a_listed_name_cannot_lead_out_of_the_target(name: str, tmp_path: Path) -> None:
    bundle(f"{MAKE} --to b.tar")
    name = name.replace("/outside", f"{tmp_path}/outside") if name.startswith("/") else name
    files = members("b.tar")
    files[LIST] = files[LIST].replace(b"parameters/site.yml", name.encode())
    files |= {STATEMENT: Envelope(statement(files[LIST])).serialize(), name: files.pop("parameters/site.yml")}
    Path("bad.tar").write_bytes(tar(files))
    assert "its list of contents is damaged" in bundle("unpack bad.tar --to out", 1)
    assert not Path("outside").exists()


def test_links_lead_nowhere(tmp_path: Path) -> None:
    bundle(f"{MAKE} --to b.tar")
    for name in ("out", "outside"):
        Path(name).mkdir()
    Path("out/software").symlink_to(tmp_path / "outside")
    assert "a link leads out of out" in bundle("unpack b.tar --to out", 1)
    link = tarfile.TarInfo("software")
    link.type, link.linkname = tarfile.SYMTYPE, str(tmp_path / "outside")
    with tarfile.open("b.tar", "a") as archive:
        archive.addfile(link, io.BytesIO())
    assert "software (not a regular file): not in the list" in bundle("unpack b.tar --to other", 1)
    assert list(Path("outside").iterdir()) == []


def test_only_a_trusted_signature_counts() -> None:
    for name in ("trusted", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", name], check=True)
        bundle(f"{MAKE} --to {name}.tar --sign {name}")
    bundle(f"{MAKE} --to unsigned.tar")
    Path("signers").write_text(f"ann@example.org {Path('trusted.pub').read_text()}")
    assert "intact; signed by ann@example.org" in bundle("verify trusted.tar --signers signers")
    assert "its key is not in signers" in bundle("unpack other.tar --to out --signers signers", 1)
    assert "it is not signed" in bundle("verify unsigned.tar --signers signers", 1)


@pytest.mark.parametrize("number", range(1, FORMAT + 1))
def test_a_bundle_of_each_format_is_unpacked(number: int) -> None:
    Path("b.tar").write_bytes(gzip.decompress((BUNDLES / f"format-{number}.tar.gz").read_bytes()))
    assert "signed with SHA256:" in bundle("unpack b.tar --to out")
    assert Software.read(Path("out/software")).package("mesos")
