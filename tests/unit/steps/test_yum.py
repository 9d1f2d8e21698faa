"""The package that was planned is the one that yum installs. The double replays tests/payloads/yum-3.4.3."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change
from runbook.engine.step import ANYTHING, plan_alone
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.facts.yum import Offer, OfferedPackage
from runbook.services.docker.steps import DockerPackage
from runbook.steps import Package
from tests.support.models.host import ModelHost

RECORDED = Path(__file__).parents[2] / "payloads" / "yum-3.4.3"
ENGINE, NEWEST, EARLIER = "docker-engine", "1.12.6-1.el7.centos", "1.11.1-1.el7.centos"
OFFERED = ModelHost(given={RunningContainers: None}).offer(ENGINE, NEWEST)

# As the real one: it needs fresh metadata, stops at a dead repository, and prefers a package that obsoletes.
YUM = f"""\
case " $* " in (*" clean expire-cache "*) touch fresh; exec cat {RECORDED}/clean.txt;; esac
case " $* " in (*" --setopt=*.skip_if_unavailable=1 "*) ;; (*) echo Cannot find a valid baseurl >&2; exit 1;; esac
[ -e fresh ] || {{ echo Error: Nothing to do >&2; exit 1; }}
for spec; do :; done
case " $* " in
  (*" list "*) cat {RECORDED}/list.txt;;
  (*" repolist "*) cat {RECORDED}/repolist.txt;;
  (*" {ENGINE}-9"*) echo Error: Nothing to do >&2; exit 1;;
  (*" {ENGINE}-8"*) echo policy-2-1 > installed; echo scriptlet failed >&2; exit 1;;
  (*" --setopt=obsoletes=0 "*) echo "$spec" >> installed;;
  (*) echo docker-ce-26.1.4-1.el7 >> installed;;
esac
"""
RPM = f"""\
case "$*" in (-qa) exec cat installed;; (*INSTALLTIME*) echo package {ENGINE} is not installed; exit 1;; esac
sed -n "s/^{ENGINE}-//p" installed | grep .
"""


@dataclass(frozen=True)
class YumHost:
    directory: Path

    def run(self, script: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": f"{self.directory}:/usr/bin:/bin"}
        command = ["sh", "-c", script, "sh", *arguments]
        return subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, check=False)

    def plan(self, step: Package) -> Change | None:
        def fetch(batch: FactBatch) -> Fetched:
            ended = self.run(batch.kind.script, *batch.arguments)
            return Fetched(ended.returncode, ended.stdout, ended.stderr)

        return plan_alone(step, HostFacts(lambda batches: {batch: fetch(batch) for batch in batches}))

    def apply(self, step: Package) -> subprocess.CompletedProcess[str]:
        change = self.plan(step)
        assert change is not None
        return self.run(step.script(change))

    @property
    def installed(self) -> list[str]:
        return (self.directory / "installed").read_text().split()


@pytest.fixture
def host(tmp_path: Path) -> YumHost:
    for name, text in {"yum": YUM, "rpm": RPM}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "installed").write_text("policy-1-1\n")
    return YumHost(tmp_path)


@pytest.mark.parametrize(
    ("step", "version"),
    [(Package(ENGINE, EARLIER), EARLIER), (Package(ENGINE), NEWEST), (Package(ENGINE).with_choice(EARLIER), EARLIER)],
)
def test_neither_obsoletes_nor_the_cache_nor_a_dead_repository_change_what_is_installed(
    host: YumHost, step: Package, version: str
) -> None:
    assert (host.apply(step).returncode, host.installed) == (0, ["policy-1-1", f"{ENGINE}-{version}"])


def test_the_newest_version_comes_with_the_repositories_that_were_skipped(host: YumHost) -> None:
    step = Package(ENGINE)
    change = host.plan(step)
    assert change is not None
    assert change.review.chosen == NEWEST
    assert change.summary.endswith(
        f"{NEWEST}, the newest without the repositories that gave no packages: base, updates"
    )


@pytest.mark.parametrize(
    ("version", "changes"),
    [("9-1", ["no package was changed"]), ("8-1", ["removed policy-1-1", "installed policy-2-1"])],
)
def test_an_error_says_what_yum_did_and_skipped(host: YumHost, version: str, changes: list[str]) -> None:
    ended = host.apply(Package(ENGINE, version))
    assert ended.returncode == 1
    assert ended.stderr.splitlines()[1:-1] == [
        f"yum did not install {ENGINE}-{version} as planned",
        *changes,
        "this repository gave no packages: base",
        "this repository gave no packages: updates",
    ]


@pytest.mark.parametrize("pending", ["/etc/yum.repos.d/own.repo", ANYTHING])
def test_before_its_repository_exists_no_version_is_chosen_and_no_repository_skipped(
    host: YumHost, pending: str
) -> None:
    step = Package(ENGINE)
    change = OFFERED.plan(step, pending)
    assert change is not None
    assert (change.review.chosen, change.additions) == ("", [f"{ENGINE}: any version"])
    assert (host.run(step.script(change)).returncode, host.installed) == (1, ["policy-1-1"])


@pytest.mark.parametrize("version", ["20.10.25", "20.10.*-1", "3:20.10.25-1.el7", "20.10.25-1.el7.x86_64"])
def test_a_version_that_leaves_yum_a_choice_is_refused(version: str) -> None:
    with pytest.raises(StepFailed, match="is not an exact version"):
        ModelHost().plan(Package("docker-ce", version))


def test_a_choice_replaces_no_version_that_was_installed_since() -> None:
    assert ModelHost().install(ENGINE, NEWEST).plan(Package(ENGINE).with_choice(EARLIER)) is None


def test_the_guards_judge_the_chosen_version_and_not_the_newest() -> None:
    step = DockerPackage(ENGINE, None, "0.28.0-1")
    assert ModelHost(given={RunningContainers: None}).offer(ENGINE, "26.1.4-1.el7").plan(step.with_choice(EARLIER))
    with pytest.raises(StepFailed, match="ContainerConfig"):
        OFFERED.plan(step.with_choice("26.1.4-1.el7"))


@pytest.mark.parametrize("chosen", ["", EARLIER])
def test_an_own_step_installs_the_version_that_was_judged(chosen: str) -> None:
    step = JudgedStep(Package(ENGINE), DockerPackage(ENGINE)).with_choice(chosen)
    newer = iter([Offer("26.1.4-1.el7")])  # only the step's own first question gets this answer
    change = ModelHost(given={RunningContainers: None, OfferedPackage: lambda _: next(newer, Offer(NEWEST))}).plan(step)
    assert change is not None
    assert f"install {ENGINE}-{chosen or NEWEST} " in step.script(change)
