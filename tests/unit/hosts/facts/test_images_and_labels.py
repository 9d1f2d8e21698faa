"""Docker's registries and images, and the labels of its directories, from what the programs print."""

import pytest

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.files import DirectoryLabels
from runbook.hosts.facts.images import ListedImages
from tests.support.models.given_facts import printing
from tests.support.recorded.docker import recorded


@pytest.mark.parametrize(
    ("text", "registries"),
    [
        (recorded("info.txt").stdout, ("127.0.0.0/8",)),
        (
            "Server Version: 1.12.6\nInsecure Registries:\n a:5000\n 127.0.0.0/8\nRegistries: x\n",
            ("a:5000", "127.0.0.0/8"),
        ),
        ("Server Version: 1.11.1\nRegistry: https://index.docker.io/v1/\n", None),
    ],
    ids=["20.10", "1.12", "1.11"],
)
def test_insecure_registries_are_those_below_their_heading(text: str, registries: tuple[str, ...] | None) -> None:
    assert printing({DockerInfo: Fetched(0, text)}).need(DockerInfo()).insecure_registries == registries


def test_images_are_listed() -> None:
    first, *_ = printing({ListedImages: Fetched(0, recorded("images.txt").stdout)}).need(ListedImages())
    assert (first.tag, first.id[:11], first.digest, first.size) == (
        "dockerpart/tiny:1",
        "sha256:3f22",
        "<none>",
        "3.58MB",
    )


@pytest.mark.parametrize(
    ("text", "answer"),
    [
        ("Disabled\n", Missing()),
        ("Permissive\n", Found({})),
        ("Enforcing\nu:object_r:usr_t:s0 /a b\n? /a b/c\n", Found({"/a b": "u:object_r:usr_t:s0", "/a b/c": "?"})),
    ],
)
def test_labels_are_read_only_with_selinux(text: str, answer: object) -> None:
    assert printing({DirectoryLabels: Fetched(0, text)})[DirectoryLabels("/a b")] == answer


@pytest.mark.parametrize("fact", [ListedImages(), DirectoryLabels("/a")], ids=repr)
@pytest.mark.parametrize("text", ["", "something else\n", "Enforcing\n /a\n"])
def test_output_that_proves_nothing_is_unknown(fact: AnyFact, text: str) -> None:
    assert isinstance(printing({type(fact): Fetched(0, text)})[fact], Unknown)
