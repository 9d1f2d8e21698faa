"""What the process of a site does with jobs that are repeated or delayed, and after its record was deleted."""

import os
import shutil
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from runbook.errors import RunbookError
from runbook.fleet import sites, station
from runbook.fleet.job import SiteAnswer, SiteJob
from runbook.fleet.order import FleetOrder
from runbook.records import record
from tests.support.samples.fleet_sites import applied, working_directory

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), pytest.mark.usefixtures("shared_site_server")]
RECORDS = Path("outputs/sites/a")


def name(number):
    return f"20260101T00000{number}Z-a-000000"


@pytest.fixture
def send(tmp_path, monkeypatch):
    """Carry out the job with a number for the site `a`, as if no answer to an earlier one had arrived."""
    monkeypatch.chdir(working_directory(tmp_path, a=""))
    order = FleetOrder(command="apply", options={"mode": "apply"})
    (site,) = sites.load([Path("sites/a.yml")], order, lambda site: None).sites
    with closing(station.Station(tmp_path, tmp_path / "outputs")) as place:
        usual = {"run": "run", "station": place.name, "order": order, "site": site, "resumes": ("died", "failed")}

        def carry_out(number, waiting=lambda chapter: None, **fields):
            earlier = tuple(map(name, range(1, number)))
            job = SiteJob(number=number, record=name(number), earlier=earlier, **(usual | fields))
            return msgspec.json.decode(place.carry_out(job, waiting), type=SiteAnswer)

        yield carry_out


def attempts(answer):
    assert answer.sha256, answer.error
    return len(record.history_of(RECORDS / answer.record).attempts)


def test_a_job_that_is_repeated_or_delayed_begins_no_further_attempt(send):
    Path("sites/a.order").write_text("fail")
    assert [attempts(send(1)), attempts(send(1)), attempts(send(3, resumes=("died",)))] == [1, 1, 1]
    Path("sites/a.order").unlink()
    assert [attempts(send(number)) for number in (2, 4, 4, 5)] == [1, 2, 2, 2]
    with pytest.raises(RunbookError, match="reached the wrong worker"):
        send(6, station="another")
    assert applied(Path()) == {"a": 1}


@pytest.mark.long(part="variants")
def test_no_delayed_job_runs_after_nothing_was_done(send):
    refused = send(2, store=os.path.abspath("not-mounted"))
    assert (refused.begun, "does not see the same store" in refused.error) == (False, True)
    for number in (1, 2):
        assert "is outdated" in send(number).error
    assert applied(Path()) == {}
    assert send(3).record == name(3)
    assert send(1).record == name(3)
    assert applied(Path()) == {"a": 1}


@pytest.mark.long(part="variants")
def test_a_site_is_not_begun_again_whatever_was_deleted(send):
    send(1)
    for number, directory in ((2, RECORDS / name(1)), (3, RECORDS)):
        shutil.rmtree(directory)
        answer = send(number)
        assert (answer.begun, f"{name(1)}: this record no longer exists on the worker" in answer.error) == (True, True)
    shutil.rmtree("outputs")
    with pytest.raises(RunbookError, match="the worker's outputs were deleted"):
        send(4)
    assert applied(Path()) == {"a": 1}


@pytest.mark.long(part="variants")
def test_a_record_that_is_removed_while_its_site_runs_does_not_mean_that_nothing_was_done(send):
    def remove(chapter):
        if Path("sites/a.waiting").exists() and not Path("removed").exists():
            (RECORDS / name(1)).rename("removed")
            Path("sites/a.order").write_text("")

    Path("sites/a.order").write_text("wait")
    assert [send(1, remove).begun, send(2).begun] == [True, True]
    assert applied(Path()) == {"a": 1}


@pytest.mark.long(part="variants")
def test_the_record_of_a_worker_that_kept_no_log_is_found(send):
    send(1)
    shutil.rmtree("outputs/sites/.jobs")
    assert send(2).record == name(1)
    for directory in ("outputs/sites/.jobs", RECORDS):
        shutil.rmtree(directory)
    assert "no longer exists on the worker" in send(3, begun=True).error
    assert applied(Path()) == {"a": 1}


@pytest.mark.long(part="variants")
def test_a_damaged_log_leaves_the_site_unknown(send):
    Path("outputs/sites/.jobs/a").mkdir(parents=True)
    Path("outputs/sites/.jobs/a/run.json").write_text("{")
    answer = send(2)
    assert (answer.begun, "run.json: cannot be read" in answer.error) == (True, True)
    assert applied(Path()) == {}
