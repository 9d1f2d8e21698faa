"""The values in the flags `--resources` and `--attributes`."""

import pytest

from runbook.site.ports import PortRanges
from runbook.site.resources import parse_attributes, parse_resources, resources_of_json, show
from tests.support.recorded.mesos import payload


def test_resources_of_a_flag() -> None:
    assert parse_resources("cpus:4;mem(prod):1024.5;ports:[8401-8599, 8601-9100]\ndisks:{sda, sdb}") == {
        ("cpus", "*"): 4.0,
        ("mem", "prod"): 1024.5,
        ("ports", "*"): PortRanges([(8401, 8599), (8601, 9100)]),
        ("disks", "*"): frozenset({"sda", "sdb"}),
    }


def test_order_and_repetition_make_no_difference() -> None:
    assert parse_resources("mem:1;cpus:2") == parse_resources("cpus:1;mem:1;cpus:1;gpus:0")
    assert parse_resources("ports:[1-5];ports:[6-9]") == parse_resources("ports:[1-9]")
    assert parse_resources("cpus:0.1;cpus:0.2") == parse_resources("cpus:0.3")
    assert parse_resources(None) == parse_resources(" ") == {}


def test_the_json_form_means_the_same() -> None:
    full = payload("one-node/master_slaves.json")["slaves"][0]["offered_resources_full"]
    text = "cpus:1.9;mem:23049;disk:252899;ports:[8401-8599,8601-9009,9011-9100]"
    assert resources_of_json(full) == parse_resources(text)
    assert parse_resources('[{"name": "cpus", "type": "SCALAR", "scalar": {"value": 2}}]', "prod") == {
        ("cpus", "prod"): 2.0
    }


@pytest.mark.parametrize("text", ["cpus", "cpus=4", "cpus:many", ":4", "ports:[1-2];ports:3", "ports:[5-1]"])
def test_a_flag_that_mesos_refuses_is_refused(text: str) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 -- each has its own message
        parse_resources(text)


def test_attributes_of_a_flag() -> None:
    attributes = parse_attributes("rack:r1;level:3\nzone:eu:1;free:[1-2]")
    assert attributes == {"rack": "r1", "level": 3.0, "zone": "eu:1", "free": PortRanges([(1, 2)])}
    with pytest.raises(ValueError, match="rack"):
        parse_attributes("rack")


@pytest.mark.parametrize(
    ("value", "text"),
    [(252899.0, "252899"), (0.1, "0.1"), (1234567.5, "1234567.5"), (frozenset("ba"), "{a, b}"), ("r1", "r1")],
)
def test_values_are_written_as_a_flag_accepts_them(value: float | frozenset[str] | str, text: str) -> None:
    assert show(value) == text
