"""The registry of the running cluster moves to another host, and back."""

from dataclasses import replace
from pathlib import Path

import pytest

from rehearsal import Lab
from runbook.errors import ConnectionCut, EndpointUnreachable, RegistryReadOnly
from runbook.operations.move_registry.steps import tags_of
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.normal_form import image_of
from runbook.services.registry.client import Registry
from runbook.services.registry.names import digest_of
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate, changed
from tests.support.samples.certificates import Authority, write

pytestmark = pytest.mark.long(part="members")


def test_registry_moves_and_returns(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    """An app is pinned to an image without a tag, and a tag moves on before the registry returns.

    The new registry uses TLS, which Docker trusts without a restart. Neither file has the web UI, which stays as it is.
    """
    authority, (first, second, _) = Authority(), site.hosts
    write(tmp_path, *authority.sign(second.address), authority.pem)
    tls = {"security": "tls", "tls": {"certificate": "c.pem", "key": "k.pem", "ca": "ca.pem"}}
    plain = [role for role in first.roles if not role.startswith("registry")]
    before = changed(site.file, tmp_path, hosts={"node1": {"roles": [*plain, "registry"]}}).rename(tmp_path / "old.yml")
    roles = {"node1": {"roles": plain}, "node2": {"roles": [*second.roles, "registry"]}}
    moved = Site.load(changed(site.file, tmp_path, hosts=roles, registry=tls))
    repository, _, tag = site.images["userland"].tag.partition(":")

    with Registry.of(site) as old, Registry.of(moved) as new, Marathon.of(site) as marathon:
        tags, original = tags_of(old), old.manifest(repository, tag)
        raw = original.raw + b"\n"  # the same layers under another digest
        pinned = replace(original, raw=raw, digest=digest_of(raw))
        old.copy(old, pinned, pinned.digest, {})
        image = f"{repository}@{pinned.digest}"
        container = {"type": "DOCKER", "docker": {"image": f"{site.registry_address}/{image}"}}
        follow(marathon, marathon.put({"id": "pinned", "cmd": "true", "instances": 0, "container": container}))

        plan = operate("move_registry", moved.file, "plan", previous=str(before))
        gates = operate("move_registry", moved.file, previous=str(before)).having("gate")
        assert [gate["name"] for gate in gates] == ["move-registry", "change-app"]
        assert [gate["plan"] for gate in gates] == [gate["plan"] for gate in plan.having("gate_expected")]
        assert (tags_of(new), new.find_digest(repository, pinned.digest)) == (tags, pinned.digest)
        assert image_of(marathon.app("pinned")) == f"{moved.registry_address}/{image}"

        new.retag(repository, pinned.digest, tag)
        back = operate("move_registry", before, previous=str(moved.file), retire=True)
        (gate,) = back.having("gate", name="overwrite-tags")
        assert gate["table"] == [{"tag": f"{repository}:{tag}", "now": original.digest, "afterwards": pinned.digest}]

        follow(marathon, marathon.delete("pinned"))
        old.retag(repository, original.digest, tag)
        old.delete(repository, pinned.digest)
        assert tags_of(old) == tags
    ask(lab.nodes[1], "docker rm registry; rm -r /opt/registry /etc/registry /var/lib/runbook/registry-moved-to")
    ask(lab.nodes[0], "rm /var/lib/runbook/registry-moved-to")
    for node in lab.nodes:
        ask(node, f"rm -r /etc/docker/certs.d/{moved.registry_address}")


def test_registry_moves_with_its_images_and_clients(
    operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second, _ = site.hosts
    swapped = {"node1": {"roles": list(second.roles)}, "node2": {"roles": list(first.roles)}}
    moved = Site.load(changed(site.file, tmp_path, hosts=swapped))
    previous, image = str(site.file), site.images["userland"].tag
    repository, _, tag = image.partition(":")
    container = {"type": "DOCKER", "docker": {"image": f"{site.registry_address}/{image}"}}

    def cut(*_: object) -> None:
        raise ConnectionCut("the connection ended")

    with Registry.of(site) as old, Registry.of(moved) as new, Marathon.of(site) as marathon:
        app = {"id": "pulled", "cmd": "sleep 9999", "cpus": 0.1, "mem": 32, "container": container}
        follow(marathon, marathon.put(app))
        old.retag(repository, tag, "deleted-later", to="other/name")
        tags = tags_of(old)
        assert operate("move_registry", moved.file, "plan", previous=previous).outcome == "would change"

        with monkeypatch.context() as patch, pytest.raises(ConnectionCut):  # noqa: PT012
            patch.setattr(Registry, "copy", cut)
            operate("move_registry", moved.file, previous=previous)
        assert tags_of(old) == tags
        with pytest.raises(RegistryReadOnly):
            old.retag(repository, tag, "too-late")

        operate("move_registry", moved.file, previous=previous)
        assert tags_of(new) == tags_of(old) == tags
        assert image_of(marathon.app("pulled")) == f"{moved.registry_address}/{image}"
        new.delete("other/name", tags["other/name:deleted-later"])
        new.retag(repository, tag, "pushed-later")
        assert operate("move_registry", moved.file, yes=False, previous=previous).outcome == "ok"

        operate("move_registry", moved.file, previous=previous, retire=True)
        with pytest.raises(EndpointUnreachable):
            old.ping()
        assert operate("move_registry", moved.file, "verify", previous=previous, retire=True).outcome == "ok"

        operate("move_registry", previous=str(moved.file), retire=True)
        assert tags_of(old) == {**tags, f"{repository}:pushed-later": tags[image]}
        follow(marathon, marathon.delete("pulled"))
    assert [operate(chapter, mode="verify").outcome for chapter in (7, 8)] == ["ok", "ok"]
    ask(lab.nodes[1], "docker rm registry registry-web; rm -r /opt/registry")
