"""The registry of the running cluster moves to another host, and back."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from asking import Ask
from chapters import Operate, changed

from rehearsal import Lab
from runbook.errors import ConnectionCut, EndpointUnreachable, RegistryReadOnly
from runbook.operations.move_registry.steps import tags_of
from runbook.services.marathon.apps import image_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.deployments import follow
from runbook.services.registry import Registry
from runbook.services.registry.names import digest_of
from runbook.site import Site


def test_registry_moves_and_returns(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    """An app is pinned to an image that has lost its tag, and another tag moves on before the registry returns."""
    first, second, _ = site.hosts
    roles = {"node1": [role for role in first.roles if role != "registry"], "node2": [*second.roles, "registry"]}
    moved = Site.load(changed(site.file, tmp_path, hosts={name: {"roles": own} for name, own in roles.items()}))
    repository, _, tag = site.images["userland"].tag.partition(":")
    for node in lab.nodes:
        ask(node, "cp -p /etc/docker/daemon.json /run/")

    with Registry.of(site) as old, Registry.of(moved) as new, Marathon.of(site) as marathon:
        tags, original = tags_of(old), old.manifest(repository, tag)
        raw = original.raw + b"\n"  # the same layers under another digest
        pinned = replace(original, raw=raw, digest=digest_of(raw))
        old.copy(old, pinned, pinned.digest, {})
        image = f"{repository}@{pinned.digest}"
        container = {"type": "DOCKER", "docker": {"image": f"{site.registry_address}/{image}"}}
        follow(marathon, marathon.put({"id": "pinned", "cmd": "true", "instances": 0, "container": container}))

        plan = operate("move_registry", moved.file, "plan", previous=str(site.file))
        there = operate("move_registry", moved.file, previous=str(site.file))
        foreseen = {event["plan"] for event in plan.having("gate_expected")}
        assert {gate["name"] for gate in there.having("gate") if gate["plan"] in foreseen} >= {
            "move-registry",
            "change-app",
        }
        assert (tags_of(new), new.find_digest(repository, pinned.digest)) == (tags, pinned.digest)
        assert image_of(marathon.app("pinned")) == f"{moved.registry_address}/{image}"

        old_tag = f"{repository}:{tag}"
        new.retag(repository, pinned.digest, tag)
        back = operate("move_registry", previous=str(moved.file), retire=True)
        (gate,) = back.having("gate", name="overwrite-tags")
        assert gate["table"] == [{"tag": old_tag, "now": original.digest, "afterwards": pinned.digest}]

        follow(marathon, marathon.delete("pinned"))
        old.retag(repository, original.digest, tag)
        old.delete(repository, pinned.digest)
        assert tags_of(old) == tags
    ask(lab.nodes[1], "docker rm registry; rm -r /opt/registry /var/lib/runbook/registry-moved-to")
    ask(lab.nodes[0], "rm /var/lib/runbook/registry-moved-to")
    for node in lab.nodes:
        ask(node, "cp -p /run/daemon.json /etc/docker/; systemctl kill -s HUP --kill-who=main docker")


@pytest.mark.operations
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
