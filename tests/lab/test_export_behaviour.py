"""The same apps run under Marathon, Compose and Kubernetes. The export's report announces every difference.

Docker, Compose and Kubernetes are real. Marathon and Mesos are doubles, which follow `TaskBuilder.scala`,
`ResourceMatcher.scala`, `TaskReplaceActor.scala` and `HealthCheckActor.scala` of 1.1.1, and `fetcher.cpp` and
`docker.cpp` of 0.28.0. They run no image without Docker, named network or persistent volume: those are compared with
stated facts. Pods, COMMAND checks, ZIP archives and Mesos-DNS are not covered.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from rehearsal import Lab
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.lab.kubernetes.cluster import running_cluster
from tests.lab.probe_app.definitions import PREFIX, SECRET
from tests.lab.probe_app.trial import Trial
from tests.support.lab.chapters import is_settled

pytestmark = pytest.mark.long(part="export")

TARGETS = ("kubernetes", "compose")
WITHOUT_IMAGE = "plain|named-user|decided-user"


class Announced(NamedTuple):
    """Patterns for differences, as `FACT: OLD -> NEW` with `-` for a missing fact, and what must announce them.

    `by`: the name of a general difference; with `field`, the cause of an open remark on that field of the app.
    """

    difference: str
    by: str
    field: str = ""
    apps: str = ".*"


COMMON = [
    Announced(r"\$(HOST|PORTS?|PORT_?\d+|LISTEN): \w.* -> \w.*", "addresses"),
    Announced(r"(host name|\$HOSTNAME): (?!named).* -> \w.*", "addresses"),
    Announced(r"\$MESOS_TASK_ID: probe.* -> probe.*|new task id: True -> False", "restart"),
    Announced(r"\$MESOS_CONTAINER_NAME: .* -> -", "variables"),
    Announced(r"\$(MARATHON_APP_RESOURCE_GPUS|SECRET_CMD_1|KUBERNETES_\w+): - -> .*", "variables"),
    Announced(
        r"\$(?!MARATHON|PORT|HOST|NAMES|MESOS_SANDBOX|MESOS_TASK_ID)\w+: .* -> -", "variables", apps=WITHOUT_IMAGE
    ),
    Announced(r"\$(PATH|HOME|SHLVL): .*", "variables", apps=WITHOUT_IMAGE),
    Announced(r"\$(MESOS_SANDBOX|PWD): /var/lib/mesos/.* -> /mnt/mesos/sandbox", "sandbox"),
    Announced(r"sandbox std(out|err): .* -> -|writes sandbox:  -> yes", "sandbox"),
    Announced(r"resolves node1: yes -> |resolves probe-bridge:  -> yes", "names"),
    Announced(r"sandbox app.pid: - -> .*", "restart", "cmd"),
]
UPDATE_ENDS = r"\$RELEASE: - -> 2|\$MARATHON_APP_VERSION: .*"
ANNOUNCED = {
    "kubernetes": [
        *COMMON,
        Announced(r"\$ANNOUNCE: .* -> [0-9.]+", "addresses"),
        Announced("user: 65534:65534 -> 0:0", "user-id", "user"),
        Announced("has a network:  -> yes", "exposure", "container.docker.network"),
        Announced(UPDATE_ENDS, "update", "upgradeStrategy", "fixed"),
    ],
    "compose": [
        *COMMON,
        Announced(r"\$ANNOUNCE: .* -> probe-plain", "address", "cmd"),
        Announced("identities: 3 -> 1", "shared-by-instances", "cmd"),
        Announced("instances per node: .*", "no-equivalent", "constraints[0]"),
        Announced("restarted: True -> False", "checks"),
        Announced(UPDATE_ENDS, "address", "container.docker.portMappings[0]", "fixed"),
    ],
}
BEFORE_DOCKER_26 = [
    Announced("/keys .*", "docker-engine", "container.volumes[2]"),
    Announced("/logs .*", "docker-engine", "container.volumes[3]"),
]


@pytest.fixture(scope="module")
def trial(request: pytest.FixtureRequest, lab: Lab, site: Site, tmp_path_factory: pytest.TempPathFactory) -> Trial:
    if not is_settled(site):
        request.getfixturevalue("rolled_out")
    with running_cluster(lab) as cluster, Marathon.of(site) as marathon:
        result = Trial(lab, site, cluster, marathon, tmp_path_factory.mktemp("probe"))
        result.run()
    return result


def differences(trial: Trial, target: str) -> Iterator[tuple[str, str, str]]:
    """Yield the app, the stage and the text of each difference from Marathon."""
    for (app, stage), instances in trial.facts["marathon"].items():
        for old, new in zip(instances, trial.facts[target][app, stage], strict=True):
            for fact in sorted((old.keys() | new.keys()) - {"start"}):
                if old.get(fact) != new.get(fact):
                    yield app, stage, f"{fact}: {old.get(fact, '-')} -> {new.get(fact, '-')}"


def announces(trial: Trial, target: str, rule: Announced, app: str, difference: str) -> bool:
    report = trial.reports[target]
    if not (re.fullmatch(rule.apps, app) and re.fullmatch(rule.difference, difference)):
        return False
    if not rule.field:
        return rule.by in report.differences
    (item,) = (item for item in report.apps if item.id == f"/{PREFIX}{app}")
    return any(remark.open and (remark.cause, remark.field) == (rule.by, rule.field) for remark in item.remarks)


@pytest.mark.parametrize("target", TARGETS)
def test_the_report_announces_every_difference(trial: Trial, target: str) -> None:
    expected = set(ANNOUNCED[target])
    if target == "compose" and int(trial.lab.engine.client.version()["Version"].split(".")[0]) < 26:
        expected.update(BEFORE_DOCKER_26)
    unannounced, needed = set(), set()
    for app, stage, difference in differences(trial, target):
        rules = {rule for rule in expected if announces(trial, target, rule, app, difference)}
        needed |= rules
        if not rules:
            unannounced.add(f"{app} after the {stage}: {difference}")
    assert not unannounced, "\n".join(sorted(unannounced))
    assert needed == expected


def test_the_probe_sees_what_the_definitions_ask_for(trial: Trial) -> None:
    """A probe that saw nothing would agree everywhere."""
    facts = {app: instances[0] for (app, stage), instances in trial.facts["marathon"].items() if stage == "start"}
    assert facts["host"]["arguments"] == f"<--password><{SECRET}><a b>"
    assert facts["bridge"]["answer to itself"] == facts["bridge"]["answer to a client"] == f"/{PREFIX}bridge"
    assert facts["bridge"]["resolves alias"] == "yes"
    assert facts["files"]["/keys private"].startswith("-rw------- 1234:1234 ")
    assert (facts["files"]["writes /data"], facts["files"]["writes /fixed"]) == ("yes", "")
    assert facts["decided-user"]["sandbox keys/private"].startswith("-rw------- 65534:65534 ")
    assert (facts["plain"]["directory"], facts["options"]["user"]) == ("SANDBOX", "1000:1000")


@pytest.mark.parametrize("target", TARGETS)
def test_apps_that_the_doubles_cannot_run(trial: Trial, target: str) -> None:
    """Without Docker, the WORKDIR applies (Mesos' `docker/runtime.cpp`), and the task's user owns fetched files."""
    (universal,) = trial.facts[target]["universal", "start"]
    assert (universal["arguments"], universal["directory"]) == ("<word>", "/work")
    assert universal["sandbox keys/private"].startswith("-rw------- 0:0 ")
    assert universal["writes /mnt/mesos/sandbox/data"] == "yes"
    assert [facts["answer to itself"] for facts in trial.facts[target]["overlay", "start"]] == [f"/{PREFIX}overlay"] * 4
