"""A real kube-apiserver and a real Docker Compose accept what the export writes.

RUNBOOK_CONTRACT_APPS names a directory with further definitions, which are exported and checked as well.
RUNBOOK_CONTRACT_GATEWAY_API names the directory `config/crd/standard` of the Gateway API, and adds its routes.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from runbook.export import run
from runbook.export.reading import sources
from runbook.export.report.result import ExportReport
from runbook.services.common.http.client import Endpoint
from tests.support.programs import conda_forge
from tests.support.programs import kubernetes as real_kubernetes
from tests.support.programs.kubernetes import dry_run
from tests.support.samples.export import PASSWORD, PLAIN, SAMPLES, docker

pytestmark = [
    pytest.mark.timeout(1800),  # the first test installs the programs
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),  # the server signs for itself
]

BASE = "base_image: debian:12\n"
DECIDED = """\
namespaces: {/shop: kube-public}
registries: {"old.example.org:5000": new.example.org/team}
storage_class: fast
ingress_class: nginx
pull_secret: login
nodes: {192.0.2.7: worker-1}
apps: {/1st.plain: {host_network: true}, /shop/web: {service_type: LoadBalancer}}
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Endpoint]:
    with real_kubernetes.api_server(tmp_path_factory.mktemp("kubernetes")) as running:
        yield running


def exported(target: run.Target, directory: Path, decisions: str, apps: list[object] | None = None) -> ExportReport:
    """Export to `directory`/out: these apps, or the samples and those of the variable."""
    (directory / "out").mkdir()
    (directory / "out" / "decisions.yml").write_text(decisions)
    (directory / "apps.json").write_text(json.dumps(apps or SAMPLES))
    further = [Path(given)] if not apps and (given := os.environ.get("RUNBOOK_CONTRACT_APPS")) else []
    report = run.export(target, sources.read([directory / "apps.json", *further]), directory / "out")
    assert all(app.file or any(remark.open for remark in app.remarks) for app in report.apps)
    assert all(app.file for app in report.apps if "apps.json:" in app.origin and str(directory) in app.origin)
    print(report.summary)
    return report


def output(program: Path, *words: str, directory: Path, **variables: str) -> str:
    environment = {"HOME": str(directory), **variables}
    result = subprocess.run(
        [program, *words], cwd=directory, env=environment, capture_output=True, text=True, timeout=600
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


def kustomized(directory: Path) -> list[dict]:
    text = output(real_kubernetes.programs() / "kubectl", "kustomize", "out", directory=directory)
    return list(yaml.safe_load_all(text))


@pytest.mark.parametrize("decisions", [BASE, BASE + DECIDED], ids=["undecided", "decided"])
def test_kubernetes_accepts_every_object(server: Endpoint, tmp_path: Path, decisions: str) -> None:
    report, objects = exported("kubernetes", tmp_path, decisions), kustomized(tmp_path)
    answers = {(item["kind"], item["metadata"]["name"]): dry_run(server, item) for item in objects}
    assert {key: answer.text for key, answer in answers.items() if answer.status != 201} == {}
    kinds = [item["kind"] for item in objects]
    assert set(kinds) == {"Deployment", "StatefulSet", "Service", "Ingress"}
    assert kinds.count("Deployment") + kinds.count("StatefulSet") == sum(bool(app.file) for app in report.apps)


ENTRANCES = {"ingress": {"ingress_controller": "ingress-nginx"}}
if GATEWAY_API := os.environ.get("RUNBOOK_CONTRACT_GATEWAY_API"):
    ENTRANCES["gateway"] = {"gateway_class": "any"}


@pytest.mark.long(part="export")
@pytest.mark.parametrize("entrance", ENTRANCES)
def test_kubernetes_accepts_routes_and_the_addresses_on_marathon(
    server: Endpoint, tmp_path: Path, entrance: str
) -> None:
    kinds = {"Ingress"}
    if entrance == "gateway":
        kinds = {"Gateway", "HTTPRoute"}
        real_kubernetes.write_kubeconfig(server, tmp_path)
        for words in (
            ("apply", "--server-side", "-f", GATEWAY_API),
            ("wait", "--for=condition=Established", "crd", "--all"),
        ):
            output(real_kubernetes.programs() / "kubectl", *words, directory=tmp_path)
    labels = {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "a.test,b.test", "HAPROXY_0_PATH": "/x /y/"}
    apps = [
        docker("/redirecting", labels={**labels, "HAPROXY_0_REDIRECT_TO_HTTPS": "true"}, instances=2),
        docker("/staying", labels={**labels, "HAPROXY_0_VHOST": "c.test", "HAPROXY_0_PORT": "10000"}),
    ]
    decisions = {
        **ENTRANCES[entrance],
        "namespace": "default",
        "namespaces": {"/shop": "kube-public"},
        "base_image": "debian:12",
        "tls": {"a.test": "own", "*": "other"},
        "balancers": {"external": "192.0.2.10"},
        "all_apps": {"stays": False, "service_type": "LoadBalancer"},
        "apps": {"/staying": {"stays": True}, "/shop/web": {"ingress": True}},
    }
    (tmp_path / "out").mkdir()
    (tmp_path / "out/decisions.yml").write_text(json.dumps(decisions))
    (tmp_path / "apps.json").write_text(json.dumps([*apps, *SAMPLES]))
    run.export("kubernetes", sources.read([tmp_path / "apps.json"]), tmp_path / "out")
    objects = kustomized(tmp_path)
    assert [answer.text for item in objects if (answer := dry_run(server, item)).status != 201] == []
    assert {item["kind"] for item in objects} == {"Deployment", "StatefulSet", "Service", "EndpointSlice", *kinds}


def test_kubernetes_refuses_a_wrong_object(server: Endpoint, tmp_path: Path) -> None:
    exported("kubernetes", tmp_path, BASE, [docker("/web")])
    (deployment,) = (item for item in kustomized(tmp_path) if item["kind"] == "Deployment")
    assert dry_run(server, {**deployment, "surplus": 1}).status == 400
    deployment["spec"]["strategy"]["rollingUpdate"]["maxSurge"] = 0
    assert dry_run(server, deployment).status == 422


@pytest.mark.parametrize("decisions", [BASE, BASE + "apps: {/queue: {host_network: true}}"], ids=["bridge", "host"])
def test_compose_accepts_the_project(tmp_path: Path, decisions: str) -> None:
    report, secret = exported("compose", tmp_path, decisions), {"APP_1ST_PLAIN__SECRET_CMD_1": PASSWORD}
    text = output(conda_forge.compose(), "config", "--format", "json", directory=tmp_path / "out", **secret)
    services = json.loads(text)["services"]
    assert services.keys() >= {Path(app.file).stem for app in report.apps if app.file}
    plain = services["app-1st-plain"]
    command = plain["entrypoint"][2].replace("$$", "$")  # `config` escapes again
    assert command.replace('"${SECRET_CMD_1}"', plain["environment"]["SECRET_CMD_1"]) == PLAIN["cmd"]


@pytest.mark.long(part="export")
def test_no_label_or_character_stops_kustomize(tmp_path: Path) -> None:
    names = [
        "123",
        "true",
        "Null",
        "1e3",
        "0x1",
        "0o7",
        "1.5",
        "2020-01-01",
        "1_0",
        "config.kubernetes.io/local-config",
    ]
    texts = ["a\x7f", "a\x85b", "\x9f", "\uffff", "\ta\nb"]
    odd = [docker(f"/odd{number}", labels={"a": text}) for number, text in enumerate(texts)]
    report = exported("kubernetes", tmp_path, BASE, [docker("/a", labels=dict.fromkeys(names, "true")), *odd])
    (deployment,) = (item for item in kustomized(tmp_path) if item["kind"] == "Deployment")
    assert list(deployment["metadata"]["annotations"].values()).count("true") == len(names)
    assert [app.id for app in report.apps if app.status == "ready"] == ["/a"]
