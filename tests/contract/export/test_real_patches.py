"""A real kubectl builds the export as a Kustomize base, and a real kube-apiserver accepts what decisions repair."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from runbook.export import run
from runbook.export.reading import sources
from runbook.services.common.http.client import Endpoint
from tests.support import guide
from tests.support.programs import conda_forge
from tests.support.programs import kubernetes as real_kubernetes
from tests.support.samples.export import Json, docker

pytestmark = [
    pytest.mark.long(part="export"),
    pytest.mark.timeout(1800),  # the first test installs the programs
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),  # the server signs for itself
]

PAGE = "export-the-apps"
(APP,) = guide.blocks(PAGE, "1. Export", "json")
(EXPORT,) = guide.blocks(PAGE, "1. Export")
(DECISIONS,) = guide.blocks(PAGE, "2. Decide, and repeat", "yaml")
(PATCH,) = guide.blocks(PAGE, "3. Add your own patches", "yaml")
APPLY, _ = guide.blocks(PAGE, "5. Start, and compare")
(APPLIED,) = guide.blocks(PAGE, "5. Start, and compare", "text")
TOLERATIONS = [{"key": "public", "operator": "Exists"}]
VOLUMES = "volumes: {/logs: scratch, /ca: node, /certs: image}, secret_files: [/certs/site.key]"


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("export").mkdir()
    Path("export/decisions.yml").write_text(DECISIONS)
    Path("web.json").write_text(APP)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Endpoint]:
    with real_kubernetes.api_server(tmp_path_factory.mktemp("kubernetes")) as running:
        yield running


def shell(script: str) -> str:
    path = f"{real_kubernetes.programs()}:{Path(sys.executable).parent}:/usr/bin:/bin"
    environment = {"HOME": str(Path.cwd()), "PATH": path}
    result = subprocess.run(["sh", "-ec", script], env=environment, capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stderr
    return result.stdout


def deployment(directory: str) -> Json:
    (item,) = (
        item for item in yaml.safe_load_all(shell(f"kubectl kustomize {directory}")) if item["kind"] == "Deployment"
    )
    return item


def export(target: run.Target, apps: list[Json]) -> None:
    Path("apps.json").write_text(json.dumps(apps))
    run.export(target, sources.read([Path("apps.json")]), Path("export"))


def with_volumes(id: str) -> Json:
    app = docker(id, instances=2, constraints=[["rack", "GROUP_BY"]])
    paths = ("/logs", "/ca", "/certs")
    app["container"]["volumes"] = [{"containerPath": path, "hostPath": f"/srv{path}", "mode": "RW"} for path in paths]
    return app


def test_patches_outlive_an_export_and_reach_an_overlay() -> None:
    app = json.loads(APP)
    export("kubernetes", [app])
    assert "tolerations" not in deployment("export")["spec"]["template"]["spec"]

    Path("export/patches/kustomization.yaml").write_text(PATCH)
    export("kubernetes", [{**app, "instances": 7}])
    Path("staging").mkdir()
    Path("staging/kustomization.yaml").write_text("resources: [../export]\nnamespace: staging\n")

    for directory, namespace in (("export", None), ("staging", "staging")):
        item = deployment(directory)
        assert (item["spec"]["replicas"], item["metadata"].get("namespace")) == (7, namespace)
        assert item["spec"]["template"]["spec"]["tolerations"] == TOLERATIONS


def test_the_guide_starts_one_app_with_its_patch(server: Endpoint) -> None:
    real_kubernetes.write_kubeconfig(server, Path.cwd())
    Path("web.json").write_text(json.dumps([json.loads(APP), docker("/other")]))
    shell(EXPORT)
    Path("export/patches/kustomization.yaml").write_text(PATCH)
    assert shell(APPLY) == APPLIED
    stored = json.loads(shell("kubectl get deployment web -o json"))
    assert stored["spec"]["template"]["spec"]["tolerations"] == TOLERATIONS


def test_kubernetes_accepts_repaired_apps(server: Endpoint) -> None:
    updates = ("recreate", "stop-first", "start-first")
    decided = "".join(f"  /{update}: {{update: {update}, run_on: [a, b], {VOLUMES}}}\n" for update in updates)
    Path("export/decisions.yml").write_text(f"node_labels: {{rack: example.org/rack}}\napps:\n{decided}")
    export("kubernetes", [with_volumes(f"/{update}") for update in updates])
    objects = list(yaml.safe_load_all(shell("kubectl kustomize export")))
    answers = [real_kubernetes.dry_run(server, item) for item in objects]
    assert [answer.text for answer in answers if answer.status != 201] == []
    assert [item["kind"] for item in objects].count("Deployment") == len(updates)


def test_compose_accepts_repaired_volumes() -> None:
    Path("export/decisions.yml").write_text(f"apps: {{/web: {{{VOLUMES}}}}}")
    export("compose", [with_volumes("/web")])
    service = json.loads(shell(f"cd export; {conda_forge.compose()} config --format json"))["services"]["web"]
    assert [(mount["target"], mount.get("source")) for mount in service["volumes"][1:]] == [
        ("/logs", None),
        ("/ca", "/srv/ca"),
    ]
    assert [secret["target"] for secret in service["secrets"]] == ["/certs/site.key"]
