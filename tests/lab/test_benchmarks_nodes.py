"""The benchmarks that need the lab run, at a tiny size and without Ansible, which only `make bench` installs."""

from __future__ import annotations

from pathlib import Path

import pytest
from asking import Ask
from chapters import Operate

from benchmarks import images, rollout
from rehearsal import Lab

pytestmark = pytest.mark.operations

ALONE = ["--rounds", "1", "--no-ansible", "--no-save"]


def test_images(lab: Lab, ask: Ask, operate: Operate, capsys: pytest.CaptureFixture[str]) -> None:
    if not lab.directory.engine_config.exists():
        pytest.skip("the benchmark limits the bridge of a lab that has an engine of its own")
    images.main(["--megabytes", "2", *ALONE], standalone_mode=False)
    assert "runbook with ssh.relay" in capsys.readouterr().out
    assert [ask(node, f"docker images -q {images.TAG}") for node in lab.nodes] == [""] * len(lab.nodes)


def test_rollout(
    operate: Operate, site_file: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("RUNBOOK_LAB_SITE", str(site_file))
    rollout.main(ALONE, standalone_mode=False)
    assert "9 chapters, " in capsys.readouterr().out
