"""Resources in the forms that Mesos uses."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rehearsal_support.recordings import CONVERSATION, recorded

from rehearsal.doubles.common.resources import ResourceError, Resources, attributes, show_attribute

ports = st.lists(st.tuples(st.integers(1, 500), st.integers(0, 20)).map(lambda p: (p[0], p[0] + p[1])), max_size=5)


def with_ports(ranges: list[tuple[int, int]]) -> Resources:
    pairs = [{"begin": begin, "end": end} for begin, end in ranges]
    return Resources.from_api([{"name": "ports", "type": "RANGES", "ranges": {"range": pairs}}])


def members(resources: Resources) -> set[int]:
    return {port for begin, end in resources.ranges.get("ports", ()) for port in range(begin, end + 1)}


@settings(max_examples=40)
@given(ports, ports)
def test_ranges_behave_like_sets_of_ports(first: list[tuple[int, int]], second: list[tuple[int, int]]) -> None:
    a, b = with_ports(first), with_ports(second)
    assert members(a + b) == members(a) | members(b)
    assert members(a - b) == members(a) - members(b)
    assert a.contains(b) == (members(b) <= members(a))
    assert a.same(b) == (members(a) == members(b))


def test_scalars_have_no_rounding_errors() -> None:
    total = left = Resources.parse("cpus:500")
    parts = [Resources.parse(f"cpus:{number / 1000}") for number in range(1, 9999, 501)]
    for part in parts:
        left = left - part
    for part in parts:
        left = left + part
    assert left.get("cpus") == total.get("cpus")


def test_resources_are_shown_as_recorded() -> None:
    resources = Resources.parse("ports:[8401-8599,8601-9100];cpus:2;mem:23081;disk:252899")
    assert str(resources) == "ports(*):[8401-8599, 8601-9100]; cpus(*):2; mem(*):23081; disk(*):252899"
    (state,) = recorded("one-node/master_state.json")
    assert resources.to_state() == state["slaves"][0]["resources"]
    offers = next(entry["event"]["offers"] for entry in CONVERSATION if "offers" in entry.get("event", {}))
    assert resources.to_api() == offers["offers"][0]["resources"]
    assert Resources.from_api(offers["offers"][0]["resources"]).same(resources)


def test_the_state_has_no_empty_ports() -> None:
    ports = Resources.parse("ports:[1-2]")
    assert (ports - ports).to_state() == {"cpus": 0.0, "disk": 0.0, "mem": 0.0}


def test_a_slave_adds_what_the_flag_does_not_name(tmp_path: Path) -> None:
    total = Resources.parse("ports:[8400-9100]").with_defaults(str(tmp_path))
    assert total.order == ("ports", "cpus", "mem", "disk")
    assert total.get("cpus") >= 1
    assert total.get("mem") == int(total.get("mem")) > 0
    assert Resources.none().with_defaults(str(tmp_path)).ranges["ports"] == ((31000, 32000),)


def test_the_flag_accepts_json() -> None:
    text = '[{"name": "cpus", "type": "SCALAR", "scalar": {"value": 3}}]'
    assert Resources.parse(text).get("cpus") == 3


@pytest.mark.parametrize("text", ["cpus", "cpus:a", "ports:[1]", "ports:[a-b]", "a:b:c", "[1"])
def test_malformed_resources_are_refused(text: str) -> None:
    with pytest.raises(ResourceError):
        Resources.parse(text)


def test_attributes_have_types() -> None:
    typed = attributes("rack:r1;level:3;ports:[1-2]")
    assert [entry["type"] for entry in typed] == ["TEXT", "SCALAR", "RANGES"]
    assert [show_attribute(entry) for entry in typed] == ["r1", 3.0, "[1-2]"]
    with pytest.raises(ResourceError):
        attributes("rack")
