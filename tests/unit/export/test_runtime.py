"""An exported app is placed, updated, checked and started as under Marathon, or the report says how it is not."""

import gzip
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from rehearsal.archive import Entry, pack
from runbook.export import run, shell_secrets
from runbook.export.ledger import Ledger
from runbook.export.model import SANDBOX, SecretKey
from tests.support.running.conversions import TARGETS, convert, expanded, objects, services
from tests.support.samples.export import PASSWORD, Json, docker

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
URI = "http://files.test/a.tgz"
AWKWARD = "a'b\"c  $(echo d) `echo e`; \\ *"


def causes(app: Json, target: run.Target = "kubernetes", **decisions: Any) -> set[str]:
    return {remark.cause for remark in convert(target, app, **decisions)[1].apps[0].remarks if remark.open}


def with_volume(volume: Json, **fields: Any) -> Json:
    app = docker("/a", **fields)
    app["container"]["volumes"] = [volume]
    return app


def shell(script: str, **variables: str) -> str:
    return subprocess.check_output(["sh", "-c", script], env={"PATH": "/usr/bin:/bin", **variables}, text=True)


@pytest.mark.parametrize("rule", [["UNIQUE"], ["MAX_PER", "1"], ["CLUSTER"]])
def test_constraints_count_only_pods_of_the_same_version(rule: list[str]) -> None:
    (affinity,) = objects(docker("/a", constraints=[["hostname", *rule]]))["pod"]["affinity"].values()
    assert affinity[REQUIRED][0]["matchLabelKeys"] == ["pod-template-hash"]


@pytest.mark.parametrize(
    ("number", "action", "expected"), [([], "ScheduleAnyway", set()), (["3"], "DoNotSchedule", {"nodes"})]
)
def test_group_by_waits_for_no_node_without_a_remark(number: list[str], action: str, expected: set[str]) -> None:
    app = docker("/a", instances=6, constraints=[["hostname", "GROUP_BY", *number]])
    (term,) = objects(app)["pod"]["topologySpreadConstraints"]
    assert (term["whenUnsatisfiable"], term["nodeTaintsPolicy"], causes(app)) == (action, "Honor", expected)


def test_a_node_without_the_attribute_takes_no_pod() -> None:
    affinity = objects(docker("/a", constraints=[["rack", "UNIQUE"]]))["pod"]["affinity"]["nodeAffinity"]
    assert affinity[REQUIRED]["nodeSelectorTerms"] == [{"matchExpressions": [{"key": "rack", "operator": "Exists"}]}]


@pytest.mark.parametrize(
    ("fields", "unavailable"), [({}, 0), ({"instances": 3}, 1), ({"constraints": [["hostname", "CLUSTER", "a"]]}, 1)]
)
def test_a_port_of_the_node_does_not_block_an_update(fields: Json, unavailable: int) -> None:
    fixed = docker("/a", **fields)
    fixed["container"]["docker"]["portMappings"][0]["hostPort"] = 31000
    for app, decided in ((fixed, {}), ({"id": "/a", "cmd": "run $PORT0", **fields}, {"host_network": True})):
        strategy = objects(app, apps={"/a": decided})["Deployment"]["spec"]["strategy"]
        assert strategy["rollingUpdate"]["maxUnavailable"] == unavailable
        assert ("update" in causes(app, apps={"/a": decided})) == bool(unavailable)


def test_two_writers_during_an_update_are_reported() -> None:
    volume, in_turn = {"containerPath": "/d", "hostPath": "/d"}, {"minimumHealthCapacity": 0, "maximumOverCapacity": 0}
    assert "two-writers" in causes(with_volume(volume, constraints=[["hostname", "UNIQUE"]]))
    assert "two-writers" not in causes(with_volume(volume, upgradeStrategy=in_turn))
    assert "two-writers" not in causes(with_volume({**volume, "mode": "RO"}))


def test_fetched_files_keep_their_modes_in_every_run(tmp_path: Path) -> None:
    files = {"my.cnf": b"", "keys.tar": pack({"key": Entry(b"", 0o600)}), "words.gz": gzip.compress(b"")}
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    sandbox = tmp_path / "sandbox"
    sandbox.mkdir()
    fetch = [{"uri": f"http://files.test/{name}"} for name in files]
    app = with_volume({"containerPath": "/logs", "hostPath": "logs"}, fetch=fetch)
    wget = f'umask 0; wget() {{ cat "{tmp_path}/${{4##*/}}" > "$3"; }}\n'
    for command in (objects(app)["pod"]["initContainers"][0]["command"], services(app)["a-fetch"]["entrypoint"]):
        shell(wget + command[2].replace(SANDBOX, str(sandbox)))
        modes = {path.name: path.stat().st_mode & 0o777 for path in sandbox.iterdir()}
        assert modes == {**dict.fromkeys(files, 0o644), "words": 0o644, "key": 0o600, "logs": 0o755}


def test_compose_creates_a_mounted_directory_of_the_sandbox() -> None:
    app = with_volume({"containerPath": "/logs", "hostPath": "logs"})
    project = services(app)
    assert "docker-engine" in causes(app, "compose")
    assert "mkdir -p ./logs" in project["a-fetch"]["entrypoint"][2]
    assert "a-fetch" in project["a"]["depends_on"]


@pytest.mark.parametrize("target", TARGETS)
def test_the_user_owns_fetched_files_only_without_docker(target: run.Target) -> None:
    app, decided = {"id": "/a", "cmd": "run", "user": "web", "uris": [URI]}, {"/a": {"user": "7:8"}}
    assert causes(app, target) - causes(app, target, apps=decided) == {"user-id"}
    assert "chown -hR 7:8 ." in convert(target, app, apps=decided)[0]["apps/a.yaml"]
    assert "chown" not in convert(target, docker("/a", uris=[URI]), apps=decided)[0]["apps/a.yaml"]


def test_compose_reports_that_host_is_no_address() -> None:
    assert causes(docker("/a", cmd="httpd -p $HOST:$PORT0"), "compose") == {"address"}


def test_a_secret_variable_becomes_no_file_for_all() -> None:
    assert services(docker("/a", env={"PASSWORD": PASSWORD}))["a"]["secrets"][0]["mode"] == 0o400


@pytest.mark.parametrize(
    "fields",
    [
        {"cmd": "run --id ${MESOS_TASK_ID}"},
        {"healthChecks": [{"protocol": "COMMAND", "command": {"value": "curl $HOST:$PORT0"}}]},
        {"uris": [URI]},
    ],
)
def test_what_replicas_of_compose_share_is_reported(fields: Json) -> None:
    one, three = (causes(docker("/a", instances=count, **fields), "compose") for count in (1, 3))
    assert three - one == {"shared-by-instances"}


@pytest.mark.parametrize(
    "text",
    [
        "printf %s @",
        "printf %s '@'",
        'printf %s "@"',
        ": \\' \"it's #\" '\\' ${A} $#; printf %s @",
        "# it's a comment\nprintf %s '@'",
        "printf %s \"$( (:); printf %s '@')\"",
        'printf %s "$(:)@"',
    ],
)
def test_no_value_of_a_secret_becomes_code(text: str) -> None:
    before, after = text.split("@")
    ledger = Ledger(text)
    assert shell(shell_secrets.script((before, SecretKey("KEY", ""), after), ledger.root), KEY=AWKWARD) == AWKWARD
    assert not ledger.remarks


@pytest.mark.parametrize(
    "text",
    ["cat <<'E'\npassword={}\nE", "echo `echo --password {} `", "sh -c 'echo --password {}'", "echo --password {}\\!"],
)
def test_a_secret_that_remains_code_works_and_is_reported(text: str) -> None:
    app = docker("/a", cmd=text.format(PASSWORD))
    value = PASSWORD + ("\\!" if "!" in text else "")
    assert shell(expanded(objects(app)["container"]["command"][2]), SECRET_CMD_1=value) == shell(app["cmd"])
    assert causes(app) == {"secret-as-code"}


def test_commands_arguments_and_checks_take_secrets_from_the_environment() -> None:
    text = f"printf %s --password '{PASSWORD}'"
    checks = [{"protocol": "COMMAND", "command": {"value": text}}]
    for app in (
        docker("/a", cmd=text, healthChecks=checks),
        docker("/a", args=["bash", "-ec", text], healthChecks=checks),
    ):
        container, service = objects(app)["container"], services(app)["a"]
        names = {item["name"] for item in container["env"]} & service["environment"].keys()
        for command in (
            container.get("command") or container["args"],
            container["livenessProbe"]["exec"]["command"],
            service.get("entrypoint") or service["command"],
            service["healthcheck"]["test"],
        ):
            assert shell(expanded(command[-1]), **dict.fromkeys(names, AWKWARD)) == f"--password{AWKWARD}"


def test_a_pod_stays_in_its_service_as_long_as_marathon_kept_the_task() -> None:
    app = docker("/a", healthChecks=[{"maxConsecutiveFailures": 5}])
    assert objects(app)["container"]["readinessProbe"]["failureThreshold"] == 5
    assert (causes(app), causes(app, "compose")) == (set(), set())
    assert causes(docker("/a", healthChecks=[{"maxConsecutiveFailures": 0}])) == {"unhealthy"}
    app = {"id": "/a", "cmd": "run", "portDefinitions": [{"name": "http-api"}], "readinessChecks": [{"path": "/"}]}
    assert objects(app)["container"]["readinessProbe"]["failureThreshold"] == 2**31 - 1


@pytest.mark.parametrize("target", TARGETS)
def test_the_use_of_a_sandbox_that_outlives_a_crash_is_reported(target: run.Target) -> None:
    assert "restart" in causes(docker("/a", cmd="cd $MESOS_SANDBOX && mkdir run && exec app"), target)
    assert "restart" in causes({"id": "/a", "cmd": "mkdir run && exec app"}, target)
    assert "restart" in causes({"id": "/a", "cmd": "bin/app", "uris": [URI]}, target)
    assert "restart" not in causes({"id": "/a", "cmd": "sleep 9"}, target)


def test_only_compose_keeps_the_files_of_a_crashed_container() -> None:
    app = docker("/a", cmd="mkdir /run/app && exec app")
    assert (causes(app), causes(app, "compose")) == (set(), {"restart"})


def test_memory_is_limited_only_where_mesos_limited_it() -> None:
    plain, contained = {"id": "/a", "cmd": "run", "mem": 16}, docker("/a", mem=16)
    assert [objects(app)["container"]["resources"]["limits"] for app in (plain, contained)] == [{}, {"memory": "16Mi"}]
    assert [services(app)["a"].get("mem_limit") for app in (plain, contained)] == [None, "16m"]


def test_annotations_keep_valid_names_that_control_nothing() -> None:
    names = {"prometheus.io/scrape": "prometheus.io/scrape", "123": "label_123", "a.k8s.io/b": "a.k8s.io_b"}
    annotations = objects(docker("/a", labels=names))["Deployment"]["metadata"]["annotations"]
    assert [annotations[name] for name in names.values()] == list(names.values())


def test_an_app_that_kustomize_cannot_read_does_not_stop_the_others() -> None:
    odd = docker("/a", env={"A": "\x7f"})
    files = convert("kubernetes", [odd, docker("/b")])[0]
    kustomization = yaml.safe_load(files["kustomization.yaml"])
    assert (kustomization["resources"], causes(odd)) == (["apps/b.yaml"], {"kustomize"})
    assert "apps/a.yaml" in files
    assert "sortOptions" not in kustomization
