"""The wheel and the source distribution: installed outside the repository, they have all that `runbook init` needs."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
BUILD = "from setuptools import build_meta; import sys; print(build_meta.build_wheel(sys.argv[1]))"


def run(*command: str, cwd: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=cwd, env={**os.environ, **environment}, capture_output=True, text=True)


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The content of the wheel, built from a copy of the tracked files, so that nothing is left in the repository."""
    source, target = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("installed")
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        check=True,
    )
    names = [
        name
        for name in listed.stdout.decode().split("\0")
        if name.startswith(("runbook/", "notebooks/", "parameters/", "outputs/", "pyproject", "setup.py", "README"))
    ]
    archive = subprocess.run(["tar", "-c", *names], cwd=ROOT, capture_output=True, check=True)
    subprocess.run(["tar", "-x"], cwd=source, input=archive.stdout, check=True)
    identity = ("-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "commit.gpgsign=false")
    for command in (("init",), ("add", "."), (*identity, "commit", "-m", "source")):
        subprocess.run(["git", *command], cwd=source, capture_output=True, check=True)
    (target / "commit").write_text(run("git", "rev-parse", "HEAD", cwd=source).stdout.strip())
    built = run(sys.executable, "-c", BUILD, str(target), cwd=source)
    assert built.returncode == 0, built.stderr
    with zipfile.ZipFile(target / built.stdout.splitlines()[-1]) as wheel:
        wheel.extractall(target)
    return target


def test_a_wheel_knows_its_commit(installed: Path, tmp_path: Path) -> None:
    program = "from runbook.records.record import source; print(*source())"
    printed = run(sys.executable, "-c", program, cwd=tmp_path, PYTHONPATH=str(installed))
    assert printed.stdout.split() == [(installed / "commit").read_text(), "False"], printed.stderr


def test_working_directory_is_laid_out_and_checked(installed: Path, tmp_path: Path) -> None:
    main = "from runbook.cli import main; main()"
    environment = {"PYTHONPATH": str(installed)}
    created = run(sys.executable, "-c", main, "init", "here", "--hosts", "192.0.2.1", cwd=tmp_path, **environment)
    assert created.returncode == 0, created.stderr
    notebooks = sorted((ROOT / "notebooks").rglob("*.ipynb"))
    copied = tmp_path / "here" / "notebooks"
    assert sorted(path.relative_to(copied) for path in copied.rglob("*") if path.is_file()) == [
        path.relative_to(ROOT / "notebooks") for path in notebooks if ".ipynb_checkpoints" not in path.parts
    ]
    assert not any(path.is_symlink() for path in installed.rglob("*"))
    site = tmp_path / "here" / "parameters" / "here.yml"
    text = site.read_text().replace("192.0.2.1", "127.0.0.1").replace(", registry, registry_web]\n", "]\n")
    site.write_text(text.replace("  user: root\n", "  user: root\n  port: 9\n"))  # refuses connections
    checked = run(sys.executable, "-c", main, "check", "parameters/here.yml", cwd=tmp_path / "here", **environment)
    assert (checked.returncode, "Traceback" in checked.stderr) == (1, False), checked.stderr
    assert "node1" in checked.stdout
