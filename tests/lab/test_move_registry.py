"""The registry of the running cluster moves to another host, and back."""

from __future__ import annotations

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
from runbook.site import Site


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
