"""An archive counts as saved only if it is whole."""

import io
import tarfile
from functools import partial

import pytest

from runbook._util.hashing import sha256
from runbook.errors import StepFailed
from runbook.operations.backup.software.parsing import Parser, parse_image, parse_package, parse_zookeeper, parsed
from tests.support.samples.saved_software import SAMPLE, image, image_files, tar

IMAGE = image("shop:1")[:4096]  # three members and the end, without padding, as Docker writes it
ZOOKEEPER = partial(parse_zookeeper, sha256(f"{sha256(b'script')}  ./bin/zkServer.sh\n".encode()))
WHOLE: dict[str, tuple[bytes, Parser]] = {
    "image": (IMAGE, parse_image),
    "package": (SAMPLE.read_bytes(), parse_package),
    "zookeeper": (tar({"zookeeper/bin/zkServer.sh": b"script"}, "w:gz"), ZOOKEEPER),
}


def passed(content: bytes, parser: Parser) -> bytes:
    chunks = (content[start : start + 333] for start in range(0, len(content), 333))
    return b"".join(parsed(chunks, parser, "node1"))


@pytest.mark.parametrize("kind", WHOLE)
def test_a_whole_archive_passes_unchanged(kind: str) -> None:
    assert passed(*WHOLE[kind]) == WHOLE[kind][0]


@pytest.mark.parametrize("appended", [b"", b'{"error":"no space left on device"}\r\n'], ids=["cut", "error"])
@pytest.mark.parametrize("kind", WHOLE)
def test_an_archive_that_breaks_off_anywhere_is_refused(kind: str, appended: bytes) -> None:
    content, parser = WHOLE[kind]
    for length in (*range(0, len(content), 16), len(content) - 1):
        with pytest.raises(StepFailed, match="node1: the archive is damaged"):
            passed(content[:length] + appended, parser)


@pytest.mark.parametrize("member", image_files("shop:1"))
@pytest.mark.parametrize("content", [None, b"[]", b"{}", b"[1]"])
def test_an_image_needs_each_member(member: str, content: bytes | None) -> None:
    files = {**image_files("shop:1"), member: content}
    with pytest.raises(StepFailed, match="damaged"):
        passed(tar({name: data for name, data in files.items() if data}), parse_image)


def test_a_repeated_layer_is_a_link() -> None:
    files = image_files("shop:1")
    files["0/layer.tar"] = files.pop("1/layer.tar")
    link = tarfile.TarInfo("1/layer.tar")
    link.type, link.linkname = tarfile.SYMTYPE, "../0/layer.tar"
    assert passed(link.tobuf() + tar(files), parse_image)


def test_zookeepers_files_are_those_of_the_host() -> None:
    with pytest.raises(StepFailed, match="differ from those on the host"):
        passed(tar({"zookeeper/bin/zkServer.sh": bytes(6)}, "w:gz"), ZOOKEEPER)


def test_a_large_layer_is_not_kept_in_memory() -> None:
    source = io.BytesIO(tar({"1/layer.tar": bytes(8 << 20)}))
    next(parsed(iter(partial(source.read, 1 << 16), b""), parse_image, "node1"))
    assert source.tell() < 3 << 20
