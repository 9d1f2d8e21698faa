"""A stored file with a retired parameter loads as if it lacked it."""

from pathlib import Path

import pytest
import yaml

from runbook.site import Site
from runbook.site.retired import RETIRED

PLAIN = {"name": "x", "hosts": [{"name": "node1", "address": "127.0.0.1", "roles": ["docker"]}]}


@pytest.mark.parametrize("value", [True, False, None, ["/wiki"]])
@pytest.mark.parametrize("name", RETIRED)
def test_a_retired_parameter_is_named_and_changes_nothing(name, value):
    for key in reversed(name.split(".")):
        value = {key: value}
    site = Site.parse(yaml.safe_dump(PLAIN | value), Path("x.yml"))
    assert site.to_json() == Site.parse(yaml.safe_dump(PLAIN), Path("x.yml")).to_json()
    assert [problem.field for problem in site.warnings()] == [name]
