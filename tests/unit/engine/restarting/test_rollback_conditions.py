"""When a restart is rolled back, what is asked before, and what is reported. The daemon is a pair of files."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from runbook._util.shell_text import quote
from runbook.engine.change import Change, ChangeReview, ChangeUndo
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.restartable import DaemonReading, Restartable
from runbook.engine.targets import Targets
from runbook.errors import ApplyFailed, CheckFailed, RecordError
from runbook.hosts.facts.files import FileText, text_of
from runbook.steps import Command, File
from tests.support.hosts.local import MINE
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.shops import Killed, at, kill
from tests.support.hosts.turns import take_turns

HOSTS = 2
HEALTHY = "rolled back: shop runs again, and is healthy"
CORRECT = "correct the setting, then plan and apply again"


@dataclass(frozen=True)
class Daemon(Restartable):
    """Runs while NAME.pid exists, with the content of `conf` that it has copied to NAME.loaded.

    With `exits` it does not start. With `errs` it starts, but its script fails. `options` are those of its change.
    """

    home: Path
    name: str = "shop"
    options: dict[str, object] = field(default_factory=dict)
    reading: dict[str, object] = field(default_factory=dict)
    log: tuple[str, ...] = ()
    may_restart: bool = True

    @property
    def label(self):
        return self.name

    @property
    def activates(self):
        return frozenset({f"{self.home}/conf"})

    @property
    def needed_facts(self):
        return [FileText(f"{self.home}/{name}") for name in (f"{self.name}.pid", f"{self.name}.loaded", "conf")]

    def plan_on(self, host, pending):
        pid, loaded, conf = (text_of(host, fact.path) for fact in self.needed_facts)
        if pid and loaded == conf and not pending & self.activates:
            return None
        undo = dict(self.options)
        review = ChangeReview(uncertain=undo.pop("uncertain", False))
        return Change("restart", actions=("restart" if pid else "start",), review=review, undo=ChangeUndo(**undo))

    def preconditions(self, host, change):
        return [] if self.may_restart else [Precondition("it may restart", lambda: CheckOutcome(False, "no"), 0.0)]

    def script(self, change):
        return (
            f"cd {quote(str(self.home))}; n={self.name}; rm -f $n.pid; cat conf > $n.loaded; cat conf >> $n.starts\n"
            "echo >> $n.starts; ! grep -q exits conf && wc -l < $n.starts > $n.pid && ! grep -q errs conf"
        )

    def read_daemon(self, host):
        pid = text_of(host, f"{self.home}/{self.name}.pid") or ""
        return DaemonReading(pid, tuple(self.activates), **self.reading)

    def plan_rollback(self, host, former):
        return Change("restart", actions=("restart",))

    def last_log_lines(self, host):
        return self.log

    def discard_script(self, former):
        return f"touch {quote(str(self.home))}/discarded"


@dataclass
class Cluster:
    """Hosts whose daemons run with `good`. With `hangs`, a daemon does not work."""

    fleet: Fleet
    hosts: Hosts

    def path(self, host, name="conf") -> Path:
        return self.fleet[getattr(host, "name", host)].home / name

    def file(self, host, content, name="conf", **options) -> File:
        return File(str(self.path(host, name)), content, **{"mode": "0644", **MINE, **options})

    def daemon(self, host, **options) -> Daemon:
        return Daemon(self.path(host).parent, **options)

    def steps(self, content, **options):
        return lambda host: [self.file(host, content), self.daemon(host, **options)]

    def write(self, content) -> None:
        self.hosts.apply(lambda host: [self.file(host, content)])

    def roll(self, steps, **options):
        return take_turns(self.hosts, steps, **{"until": self.works, "patience": 0.0, **options})

    def running(self, host, name="shop") -> str | None:
        return self.path(host, f"{name}.loaded").read_text() if self.path(host, f"{name}.pid").exists() else None

    def works(self, host) -> CheckOutcome:
        return CheckOutcome(self.running(host) not in (None, "hangs"), f"it runs with {self.running(host)}")

    def starts(self, host, name="shop") -> list[str]:
        """Return the settings of each start during the test."""
        return self.path(host, f"{name}.starts").read_text().split()

    def files(self) -> list[str]:
        return [self.path(host).read_text() for host in self.hosts]


@pytest.fixture
def cluster(fleet: Fleet) -> Iterator[Cluster]:
    with fleet.hosts() as hosts:
        cluster = Cluster(fleet, hosts)
        for host in hosts:
            cluster.path(host).write_text("good")
            cluster.path(host).chmod(0o644)
            for name in ("shop", "till"):
                for suffix, content in {"pid": "0", "loaded": "good", "starts": ""}.items():
                    cluster.path(host, f"{name}.{suffix}").write_text(content)
        yield cluster


# a second member is down


def spared_only_before_its_restart(cluster: Cluster):
    return lambda host: CheckOutcome(not cluster.starts(host), "a second member is down")


def test_a_daemon_that_runs_is_not_ended_while_the_cluster_needs_it(cluster: Cluster) -> None:
    with pytest.raises(CheckFailed, match=r"the rollback failed: shop: .*the cluster can do without node1") as failure:
        cluster.roll(cluster.steps("hangs"), before=spared_only_before_its_restart(cluster))
    assert (cluster.starts("node1"), cluster.files()) == (["hangs"], ["good", "good"])
    assert failure.value.parts.state[-1] == ("node1", "shop runs")
    assert "--resume" in failure.value.hint
    with pytest.raises(ApplyFailed, match=HEALTHY):
        cluster.roll(cluster.steps("hangs"))
    assert cluster.starts("node1") == ["hangs", "good"]


def test_a_daemon_that_has_exited_is_started_although_the_cluster_can_spare_none(cluster: Cluster) -> None:
    with pytest.raises(ApplyFailed, match=HEALTHY):
        cluster.roll(cluster.steps("exits"), before=spared_only_before_its_restart(cluster))
    assert cluster.starts("node1") == ["exits", "good"]


# what is reported


def test_the_error_tells_what_the_daemon_logged_and_what_became_of_each_host(cluster: Cluster) -> None:
    log = ("ERROR bad value", *(f"line {number}" for number in range(6)), "x" * 301)
    cluster.write("exits")
    with pytest.raises(ApplyFailed) as failure:
        cluster.roll(cluster.steps("exits", log=log))
    shown = ["ERROR bad value", "line 2", "line 3", "line 4", "line 5", "x" * 300]
    assert failure.value.parts.logs == (("node1", "\n".join(shown)),)
    assert "\n  ".join(["node1: shop logged:", *shown]) in failure.value.message
    assert failure.value.parts.state == (
        ("node1", f"changes rolled back: {cluster.path('node1')}"),
        ("node2", f"changes rolled back: {cluster.path('node2')}"),
        ("node1", HEALTHY),
    )
    assert failure.value.hint == CORRECT


def test_a_rollback_without_a_check_claims_no_health(cluster: Cluster) -> None:
    with pytest.raises(ApplyFailed, match="shop runs again; nothing beyond that was checked") as failure:
        cluster.hosts.apply(cluster.steps("exits"))
    assert "logged" not in failure.value.message
    assert (cluster.starts("node1"), cluster.starts("node2")) == (["exits", "good"], [])


def test_a_daemon_that_was_unwell_and_whose_script_fails_is_rolled_back_unchecked(cluster: Cluster) -> None:
    with pytest.raises(ApplyFailed, match="shop runs again; nothing beyond that was checked"):
        cluster.roll(cluster.steps("errs"), until=lambda host: CheckOutcome(False, "no quorum"))
    assert cluster.starts("node1") == ["errs", "good"]


def test_a_daemon_that_stays_unwell_after_its_rollback_is_left_to_the_operator(cluster: Cluster) -> None:
    with pytest.raises(CheckFailed, match=r"the rollback failed: .* is healthy after the rollback") as failure:
        cluster.roll(cluster.steps("new"), until=lambda host: CheckOutcome(not cluster.starts(host), "no answer"))
    assert failure.value.hint.startswith("repair the daemon on that host")
    assert cluster.roll(cluster.steps("better")).changed


def test_a_rollback_does_not_continue_unrecorded(cluster: Cluster) -> None:
    def fail() -> None:
        raise RecordError("the disk is full")

    with at(fail, event="rollback"), pytest.raises(RecordError):
        cluster.roll(cluster.steps("exits"))
    assert cluster.starts("node1") == ["exits"]


def test_a_refused_restart_keeps_its_file_and_names_only_hosts_that_have_one(cluster: Cluster) -> None:
    cluster.hosts.only("node1").apply(lambda host: [cluster.file(host, "new")])
    with pytest.raises(CheckFailed) as failure:
        cluster.roll(cluster.steps("new", may_restart=False))
    assert [host for host, _ in failure.value.parts.state] == ["node1"]
    assert cluster.files() == ["new", "good"]


# which restarts are rolled back


def test_a_daemon_that_recovers_just_after_the_wait_stays(cluster: Cluster) -> None:
    with pytest.raises(CheckFailed, match="node1 is back"):
        cluster.roll(cluster.steps("new"), until=lambda host: CheckOutcome(False, "late"), works=cluster.works)
    assert (cluster.starts("node1"), cluster.files()) == (["new"], ["new", "good"])


def test_the_wait_ends_when_the_daemon_has_exited(cluster: Cluster) -> None:
    def crash(host) -> CheckOutcome:
        cluster.path(host, "shop.pid").unlink(missing_ok=True)
        return cluster.works(host)

    with pytest.raises(CheckFailed, match=f"(?s)shop on node1 exited after it was started.*{HEALTHY}"):
        cluster.roll(cluster.steps("new"), until=crash, works=cluster.works, patience=600.0)
    assert cluster.starts("node1") == ["new", "good"]


def test_a_daemon_that_was_well_is_rolled_back_before_the_patience_ends(cluster: Cluster) -> None:
    with pytest.raises(CheckFailed, match=HEALTHY):
        cluster.roll(cluster.steps("hangs"), patience=600.0, rollback_after=lambda: 0.0)
    assert cluster.starts("node1") == ["hangs", "good"]


@pytest.mark.parametrize("cause", ["is unwell", "no rollback"])
def test_a_daemon_without_a_way_back_gets_the_whole_patience(cluster: Cluster, cause: str) -> None:
    cluster.hosts = replace(cluster.hosts.only("node1"), rolls_back=cause != "no rollback")
    answers = iter([False, True, True])
    works = (lambda host: CheckOutcome(False, "no", final=True)) if cause == "is unwell" else cluster.works
    options = {"works": works, "patience": 600.0, "rollback_after": lambda: 0.0}
    assert cluster.roll(cluster.steps("new"), until=lambda host: CheckOutcome(next(answers), ""), **options).changed


@pytest.mark.parametrize("rolling", [True, False])
def test_a_daemon_that_works_stays_if_a_later_step_fails(cluster: Cluster, rolling: bool) -> None:
    cluster.hosts = cluster.hosts.only("node1")
    run = cluster.roll if rolling else cluster.hosts.apply
    with pytest.raises(ApplyFailed) as failure:
        run(lambda host: [*cluster.steps("new")(host), Command("warm up", "false", "false")])
    assert (cluster.starts("node1"), failure.value.parts.state) == (["new"], ())


def test_a_daemon_that_shares_the_bad_file_is_rolled_back_too(cluster: Cluster) -> None:
    class Till(Daemon):
        def script(self, change):
            return f"{super().script(change)} && ! grep -q new conf"

    def steps(host):
        return [*cluster.steps("new")(host), Till(cluster.path(host).parent, "till")]

    with pytest.raises(ApplyFailed, match="rolled back: till, shop runs again"):
        cluster.roll(steps)
    assert cluster.starts("node1") == cluster.starts("node1", "till") == ["new", "good"]


def test_a_rollback_returns_to_the_last_settings_that_came_back(cluster: Cluster) -> None:
    cluster.roll(cluster.steps("better"))
    with pytest.raises(ApplyFailed):
        cluster.roll(cluster.steps("exits"))
    assert (cluster.starts("node1"), cluster.files()) == (["better", "exits", "better"], ["better"] * 2)


def test_a_restart_that_failed_without_a_new_file_is_not_rolled_back(cluster: Cluster) -> None:
    cluster.path("node1").write_text("exits")
    with pytest.raises(ApplyFailed) as failure:
        cluster.roll(lambda host: [cluster.daemon(host)])
    assert (cluster.starts("node1"), failure.value.parts.state) == (["exits"], ())


@pytest.mark.parametrize(
    ("options", "is_discarded"),
    [({"keeps_former": True}, True), ({}, False), ({"keeps_former": True, "irreversible": "it migrates"}, False)],
)
def test_only_a_former_instance_that_was_kept_is_discarded(
    cluster: Cluster, options: dict[str, object], is_discarded: bool
) -> None:
    cluster.hosts.only("node1").apply(cluster.steps("new", options=options))
    assert cluster.path("node1", "discarded").exists() is is_discarded


def test_a_kept_instance_returns_even_without_a_new_file_or_a_check_that_held(cluster: Cluster) -> None:
    cluster.path("node1").write_text("new")
    with pytest.raises(CheckFailed, match="rolled back: shop runs again"):
        cluster.roll(
            lambda host: [cluster.daemon(host, options={"keeps_former": True})],
            until=lambda host: CheckOutcome(False, "no quorum"),
        )
    assert not cluster.path("node1", "discarded").exists()


# files


def test_a_shared_file_comes_back_with_those_of_the_daemon(cluster: Cluster) -> None:
    cluster.hosts.apply(lambda host: [cluster.file(host, "new", "address")])
    cluster.hosts = cluster.hosts.only("node1")
    shared = (str(cluster.path("node1", "address")),)
    with pytest.raises(ApplyFailed, match=HEALTHY):
        cluster.roll(cluster.steps("exits", reading={"shared": shared}))
    assert not cluster.path("node1", "address").exists()


def test_a_costly_file_with_which_the_daemon_never_ran_stays_away(cluster: Cluster) -> None:
    reading = {"costly": (str(cluster.path("node1")),), "started": 1.0}
    with pytest.raises(CheckFailed, match="the daemon never ran with the former file, so it stays"):
        cluster.roll(cluster.steps("hangs", reading=reading))
    assert cluster.files() == ["hangs", "good"]


def test_a_file_of_another_host_that_was_edited_since_is_named(cluster: Cluster) -> None:
    cluster.write("exits")
    edit = at(lambda: cluster.path("node2").write_text("by hand"), event="rollback", host="node2")
    with edit, pytest.raises(ApplyFailed, match=r"node2: may still have the new files: .*it was edited") as failure:
        cluster.roll(cluster.steps("exits"))
    assert "the former file is " in failure.value.message
    assert (cluster.files(), failure.value.hint) == (["good", "by hand"], CORRECT)


def test_a_secret_file_of_another_host_is_named(cluster: Cluster) -> None:
    cluster.hosts.apply(lambda host: [cluster.file(host, "exits", secret=host.name == "node2")])
    with pytest.raises(ApplyFailed, match=r"node2: keeps its new files: .* is secret"):
        cluster.roll(lambda host: [cluster.daemon(host)])
    assert cluster.files() == ["good", "exits"]


def test_a_host_whose_daemon_is_stopped_loses_the_bad_file_too(cluster: Cluster) -> None:
    cluster.path("node2", "shop.pid").unlink()
    cluster.write("exits")
    with pytest.raises(ApplyFailed):
        cluster.roll(cluster.steps("exits"))
    assert cluster.files() == ["good", "good"]


def test_a_first_start_that_fails_leaves_all_files(cluster: Cluster) -> None:
    for host in cluster.hosts:
        cluster.path(host, "shop.pid").unlink()
    cluster.write("exits")
    with pytest.raises(ApplyFailed, match="shop is not rolled back: it did not run before"):
        cluster.roll(cluster.steps("exits"))
    assert cluster.files() == ["exits", "exits"]


# a further attempt


def interrupted(cluster: Cluster, content: str, **moment: object) -> None:
    with at(kill, **moment), suppress(Killed):
        cluster.roll(cluster.steps(content))


def test_a_restart_that_was_not_seen_to_come_back_is_judged_by_the_next_attempt(cluster: Cluster) -> None:
    interrupted(cluster, "hangs", step="shop", status="changed")
    with pytest.raises(CheckFailed, match=HEALTHY):
        cluster.roll(cluster.steps("hangs"))
    assert (cluster.starts("node1"), cluster.starts("node2")) == (["hangs", "good"], [])


def test_an_attempt_leaves_the_open_restart_of_a_host_that_is_not_selected(cluster: Cluster) -> None:
    interrupted(cluster, "hangs", step="shop", status="changed")
    cluster.hosts = replace(cluster.hosts, targets=Targets(frozenset({"node2"})))
    cluster.roll(lambda host: [cluster.daemon(host)])
    assert cluster.starts("node1") == ["hangs"]


@pytest.mark.parametrize(("meanwhile", "starts"), [("good", ["good"]), ("hangs", ["good", "good"])])
def test_a_daemon_that_has_started_since_its_files_came_back_is_left_alone_if_it_works(
    cluster: Cluster, meanwhile: str, starts: list[str]
) -> None:
    interrupted(cluster, "exits", step="rollback of shop", status="changed")
    cluster.path("node1", "shop.loaded").write_text(meanwhile)
    with pytest.raises(ApplyFailed, match=HEALTHY):
        cluster.roll(cluster.steps("exits"))
    assert cluster.starts("node1") == ["exits", *starts]


def test_a_daemon_that_started_before_its_files_came_back_is_restarted(cluster: Cluster) -> None:
    interrupted(cluster, "errs", event="rollback")
    cluster.path("node1", "shop.pid").write_text("99")
    with pytest.raises(ApplyFailed, match=HEALTHY):
        cluster.roll(cluster.steps("errs"))
    assert cluster.starts("node1") == ["errs", "good"]


def test_a_rollback_that_is_due_comes_before_any_further_change(cluster: Cluster) -> None:
    interrupted(cluster, "exits", event="rollback")
    with pytest.raises(ApplyFailed, match="a restart by an earlier attempt has failed"):
        cluster.hosts.apply(cluster.steps("other"))
    assert (cluster.files(), cluster.starts("node2")) == (["good", "good"], [])


# the plan


@pytest.mark.parametrize(
    ("runs", "options", "summary"),
    [
        (True, {}, "restart"),
        (True, {"irreversible": "it migrates"}, "restart; no rollback: it migrates"),
        (False, {"irreversible": "it migrates"}, "restart"),
        (True, {"irreversible": "it migrates", "uncertain": True}, "restart"),
    ],
)
def test_a_plan_warns_of_a_restart_without_a_way_back(
    cluster: Cluster, runs: bool, options: dict[str, object], summary: str
) -> None:
    if not runs:
        cluster.path("node1", "shop.pid").unlink()
    _, result = replace(cluster.hosts, mode=Mode.PLAN).only("node1").apply(cluster.steps("new", options=options))
    assert result.summary == summary


@pytest.mark.parametrize(("name", "options"), [("other", {}), ("conf", {"keeps_former": True})])
def test_a_secret_file_is_no_obstacle_if_the_way_back_does_not_need_it(
    cluster: Cluster, name: str, options: dict[str, object]
) -> None:
    cluster.path("node1").write_text("new")
    steps = [cluster.file("node1", "a", name, secret=True), cluster.daemon("node1", options=options)]
    _, result = replace(cluster.hosts, mode=Mode.PLAN).only("node1").apply(steps)
    assert result.summary == "restart"
