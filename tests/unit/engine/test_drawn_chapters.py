"""An apply changes nothing that its plan did not show, for drawn chapters of built-in steps."""

from dataclasses import replace
from random import Random

import pytest

from runbook.engine.modes import Mode, Status
from runbook.steps import Absent, Directory, Lines
from tests.support.hosts.shops import OWNER, Shop, shop  # noqa: F401

HOSTS = 1


def draw_sections(random: Random, shop: Shop) -> list[list]:  # noqa: F811
    """Return two to four calls. Each file has one step, which may lie in any call before or after a restart."""
    (host,) = shop.hosts
    shop.path(host, "etc/old.conf").write_text("")
    shop.path(host, "etc/more.conf").write_text("a=1\n")
    shop.hosts.apply([shop.service(host)])
    steps = [
        shop.file(host, random.choice(["good", "better"])),
        shop.file(host, "new", "etc/new.conf"),
        shop.file(host, "unwatched", "notes/today"),
        Lines(str(shop.path(host, "etc/more.conf")), [("^a=", random.choice(["a=1", "a=2"]))]),
        Absent(str(shop.path(host, "etc/old.conf"))),
    ]
    sections = [[] for _ in range(random.randint(2, 4))]
    sections[0].append(Directory(str(shop.path(host, "notes")), **OWNER))
    for step in random.sample(steps, random.randint(1, 4)):
        random.choice(sections).append(step)
    for section in [*random.sample(sections[:-1], random.randint(0, 1)), sections[-1]]:
        section.append(shop.service(host))
    return [section for section in sections if section]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 9))])
def test_each_section_changes_only_what_its_plan_showed(shop: Shop, seed: int) -> None:  # noqa: F811
    sections, planning = draw_sections(Random(seed), shop), replace(shop.hosts, mode=Mode.PLAN)
    plans = [planning.apply(steps) for steps in sections]
    for steps, plan in zip(sections, plans, strict=True):
        changed = {result.step for result in shop.hosts.apply(steps).having(Status.CHANGED)}
        assert changed <= {result.step for result in plan.having(Status.WOULD_CHANGE)}


def test_a_restart_is_planned_once_for_a_file_of_an_earlier_section(shop: Shop) -> None:  # noqa: F811
    (host,), planning = shop.hosts, replace(shop.hosts, mode=Mode.PLAN)
    steps = [shop.file(host, "better"), shop.service(host), shop.service(host)]
    statuses = [planning.apply([step]).results[0].status for step in steps]
    assert statuses == [Status.WOULD_CHANGE, Status.WOULD_CHANGE, Status.OK]
