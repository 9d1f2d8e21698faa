"""`runbook images save` with a fake Docker: what it saves, keeps and reports."""

import gzip
import hashlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker
import pytest
import requests
from click.testing import CliRunner
from docker.errors import APIError, DockerException, ImageNotFound

from runbook.cli import main
from runbook.errors import ImageUnavailable, ParameterError
from runbook.operations import images
from runbook.site import Site
from runbook.steps.images import archived_id
from tests.support.doubles.http_server import Loopback, Request, Reset, answer
from tests.support.doubles.http_server import Piece as Ending
from tests.support.recorded.docker import TAG, archive

ZEROS = "0" * 64


class Engine:
    """The used part of DockerClient. It fails after `whole` bytes, and cannot pull unless `reached`."""

    def __init__(self, content: bytes, *, reached: bool = True, whole: int | None = None, has: bool = True) -> None:
        self.api = self.images = self
        self.content, self.reached, self.whole, self.has = content, reached, whole, has
        self.calls: list[str] = []
        self.attrs = {"Size": len(content)}

    def pull(self, tag: str, **_: Any) -> Iterator[dict[str, Any]]:
        self.calls.append(f"pull {tag}")
        if not self.reached:
            raise APIError("500", explanation="dial tcp: lookup registry-1.docker.io: no such host")
        self.has = True
        yield {"status": "Downloading", "id": "a", "progressDetail": {"current": 1, "total": 2}}
        yield {"status": "Pull complete", "id": "a", "progressDetail": {}}

    def get(self, tag: str) -> Engine:
        if not self.has:
            raise ImageNotFound("404")
        return self

    def get_image(self, tag: str) -> Iterator[bytes]:
        self.calls.append(f"save {tag}")
        yield self.content[: self.whole]
        if self.whole is not None:
            raise requests.exceptions.ChunkedEncodingError("connection broken")


@pytest.fixture
def content(tmp_path: Path) -> bytes:
    archive(tmp_path / "made", TAG)
    return (tmp_path / "made").read_bytes()


def site(tmp_path: Path, name: str = "tiny.tar", sha256: str = ZEROS) -> Site:
    text = "name: t\nhosts: [{name: node1, address: 198.51.100.11, roles: [docker]}]\n"
    text += f'images: {{tiny: {{tag: "{TAG}", file: images/{name}, sha256: "{sha256}"}}}}\n'
    (tmp_path / "site.yml").write_text(text)
    return Site.load(tmp_path / "site.yml")


def use(monkeypatch: pytest.MonkeyPatch, engine: Engine) -> Engine:
    monkeypatch.setattr(docker, "from_env", lambda **_: engine)
    return engine


def test_an_image_is_pulled_and_saved_once(tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = use(monkeypatch, Engine(content, has=False))
    (saved,) = images.save(site(tmp_path))
    assert engine.calls == [f"pull {TAG}", f"save {TAG}"]
    digest = hashlib.sha256(content).hexdigest()
    assert (saved.sha256, saved.unchanged, saved.matches) == (digest, False, False)
    assert (tmp_path / "images" / "tiny.tar").read_bytes() == content
    assert images.lines([saved]) == f'images:\n  tiny:\n    sha256: "{digest}"\n'
    assert [path.name for path in (tmp_path / "images").iterdir()] == ["tiny.tar"]

    # with its sum in the parameters Docker is not even connected
    monkeypatch.setattr(docker, "from_env", None)
    (again,) = images.save(site(tmp_path, sha256=digest))
    assert again.unchanged
    assert images.lines([again]) == ""


def test_a_different_sum_causes_a_warning(tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    use(monkeypatch, Engine(content))
    (first,) = images.save(site(tmp_path))
    assert str(first).endswith(": copy its sum into the parameters")
    (saved,) = images.save(site(tmp_path, sha256="1" * 64))
    assert "check that the tag still refers to the intended image" in str(saved)


def test_an_archive_is_compressed_by_its_name(tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    use(monkeypatch, Engine(content))
    described = site(tmp_path, "tiny.tar.gz")
    sums = {saved.sha256 for _ in range(2) for saved in images.save(described, pull=False)}
    assert len(sums) == 1
    file = tmp_path / "images" / "tiny.tar.gz"
    assert gzip.decompress(file.read_bytes()) == content
    assert archived_id(file, TAG)


def test_an_interrupted_save_keeps_the_earlier_archive(
    tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(monkeypatch, Engine(content, whole=700))
    (tmp_path / "images").mkdir()
    (tmp_path / "images" / "tiny.tar").write_bytes(b"the earlier one")
    with pytest.raises(ImageUnavailable, match="connection broken"):
        list(images.save(site(tmp_path)))
    assert (tmp_path / "images" / "tiny.tar").read_bytes() == b"the earlier one"
    assert len(list((tmp_path / "images").iterdir())) == 1


@pytest.mark.parametrize("end", [b"", Reset()])
def test_a_lost_connection_during_a_pull_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: Ending
) -> None:
    """With the real client, which first requests the version."""

    def reply(request: Request) -> Iterator[Ending]:
        if request.target.endswith("/version"):
            yield answer(200, {"ApiVersion": "1.41", "MinAPIVersion": "1.12"})
        else:
            event = b'{"status": "Pulling"}\r\n'
            yield b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n" % (len(event), event)
            yield end

    with Loopback(reply) as engine:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://{engine.address}")
        with pytest.raises(ImageUnavailable, match=r"could not get .*tiny:1: .*Connection broken"):
            list(images.save(site(tmp_path)))


def test_a_missing_registry_image_or_docker_is_reported(
    tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    described = site(tmp_path)
    use(monkeypatch, Engine(content, reached=False))
    with pytest.raises(ImageUnavailable, match=r"(?s)tiny:1: dial tcp.*--no-pull"):
        list(images.save(described))
    use(monkeypatch, Engine(content, has=False))
    with pytest.raises(ImageUnavailable, match="Docker on this machine has no image dockerpart/tiny:1"):
        list(images.save(described, pull=False))

    def nowhere(**_: Any) -> None:
        raise DockerException("Error while fetching server API version")

    monkeypatch.setattr(docker, "from_env", nowhere)
    with pytest.raises(ImageUnavailable, match="Docker does not answer"):
        list(images.save(described))


def test_an_undeclared_name_is_refused_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docker, "from_env", None)
    with pytest.raises(ParameterError, match="no tinny is declared under images"):
        list(images.save(site(tmp_path), ["tiny", "tinny"]))


def test_the_command_prints_the_missing_sums(tmp_path: Path, content: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    use(monkeypatch, Engine(content))
    site(tmp_path)
    done = CliRunner().invoke(main, ["images", "save", str(tmp_path / "site.yml"), "--no-pull", "--images", "tiny"])
    assert done.exit_code == 0, done.output
    assert done.stdout.splitlines() == [
        f"tiny: {TAG} saved as {tmp_path}/images/tiny.tar: copy its sum into the parameters",
        "images:",
        "  tiny:",
        f'    sha256: "{hashlib.sha256(content).hexdigest()}"',
    ]
