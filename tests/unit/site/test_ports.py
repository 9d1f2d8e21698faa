"""Port ranges as sets, and as Mesos writes them. How parameter files write them is in test_site.py."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from runbook.site.ports import PortRanges
from tests.support.recorded.mesos import payload

spans = st.lists(st.tuples(st.integers(0, 60), st.integers(0, 8)).map(lambda pair: (pair[0], sum(pair))), max_size=8)
ranges = spans.map(PortRanges)


@given(spans)
def test_ranges_contain_exactly_the_ports_of_their_spans(given_spans: list[tuple[int, int]]) -> None:
    ports = {port for begin, end in given_spans for port in range(begin, end + 1)}
    actual = PortRanges(given_spans)
    assert list(actual) == sorted(ports)
    assert len(actual) == len(ports)
    assert [port for port in range(-1, 80) if port in actual] == sorted(ports)
    assert all(before[1] + 1 < after[0] for before, after in zip(actual.spans, actual.spans[1:], strict=False))


@given(ranges, ranges)
def test_ranges_are_united_and_subtracted_like_sets(left: PortRanges, right: PortRanges) -> None:
    assert set(left | right) == set(left) | set(right)
    assert set(left - right) == set(left) - set(right)


@given(ranges)
def test_written_ranges_are_read_again(value: PortRanges) -> None:
    assert PortRanges.of_mesos(str(value)) == value
    assert hash(PortRanges.of_mesos(str(value).replace(",", ", "))) == hash(value)


def test_ports_of_a_recorded_slave() -> None:
    slave = payload("one-node/master_slaves.json")["slaves"][0]
    total = PortRanges.of_mesos(slave["resources"]["ports"])
    used = PortRanges.of_mesos(slave["used_resources"]["ports"])
    assert total == PortRanges([(8401, 8599), (8601, 9100)])
    assert (len(total), len(used)) == (699, 1)
    assert total - used == PortRanges.of_mesos(slave["offered_resources"]["ports"])


def test_ports_that_mesos_omits_are_none() -> None:
    idle = payload("three-masters/leader_slaves.json")["slaves"][1]
    assert "ports" not in idle["used_resources"]
    assert not PortRanges.of_mesos(None)
    assert not PortRanges.of_mesos("[]")


@pytest.mark.parametrize(
    "text", ["8400", "[8400-]", "8400-9100;", "[8500-8400]", "[8400-8500,]", "[8400-8500", "[a-b]", "-1-5", "[[1-2]]"]
)
def test_text_that_is_not_a_list_of_ranges_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"range"):
        PortRanges.of_mesos(text)
