"""The parameters in a record of an earlier release equal those of the same file today."""

from pathlib import Path

import pytest

from runbook.records.difference import with_defaults
from runbook.site import Site

TEXT = "name: a\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\nallowed_signers: signers\napprovers: "


@pytest.mark.parametrize("approvers", ["1", "2", "{upgrade: 2}"])
def test_empty_settings_and_a_later_gate_are_no_difference(approvers: str) -> None:
    site = Site.parse(TEXT + approvers, Path("site.yml"))
    earlier = site.masked()
    earlier["approvers"].pop("change-setting", None)
    (host,) = earlier["hosts"]
    del host["zookeeper"], host["master"], host["marathon"], host["docker"], host["slave"]["flags"]
    del earlier["zookeeper"]["settings"], earlier["docker"]["settings"], earlier["marathon"]["flags"]
    del earlier["mesos"]["master"]["flags"], earlier["mesos"]["slave"]["flags"]
    assert with_defaults(earlier) == with_defaults(site.masked())
    assert with_defaults(earlier)["approvers"]["change-setting"] == (2 if approvers == "2" else 1)
