"""The host of `make soak-bank` still answers what the product asks. The soak itself runs too seldom to show that."""

from __future__ import annotations

from pathlib import Path

from soak.bank import host
from soak.bank.driver import Driver
from soak.bank.judge import judge, outcome
from soak.bank.observations import Observations, Played
from soak.bank.schedule import Restore, Round

CHECKOUT = Path(__file__).parents[3]


def test_a_round_without_clients_backs_up_and_restores(tmp_path: Path) -> None:
    played = Played("5.7", 1, "calm")
    with host.running(played.server) as bank:
        Driver(bank, CHECKOUT, tmp_path / "round", played).play(Round(played.plot, (), Restore()))
    assert judge(Observations(whole=False, rounds=[played])) == []
    assert list(map(outcome, played.runs)) == ["complete", "restored"]
