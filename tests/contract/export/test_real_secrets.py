"""The command of the report gives each value, byte for byte, to a real kube-apiserver and a real Docker Compose."""

import base64
import json
import os
import shlex
import subprocess
from pathlib import Path

import pytest

from runbook.export import run
from runbook.export.reading import sources
from tests.support.programs import conda_forge
from tests.support.programs import kubernetes as real_kubernetes
from tests.support.samples.export import PASSWORD, docker

pytestmark = [
    pytest.mark.long(part="export"),
    pytest.mark.timeout(1800),  # the first test installs the programs
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),  # the server signs for itself
]

APPS = [docker("/shop/web", cmd=f"run --token {PASSWORD}", env={"PW": PASSWORD}), docker("/job", env={"PW": PASSWORD})]
VALUE = ' it\'s "$new" \\n é #\nsecond line\n\n'


def prepared(target: run.Target, home: Path, decisions: str = "") -> tuple[str, Path]:
    """Export to `home`/out, and provide the values. Return the command of the report, and the directory of values."""
    out = home.resolve() / "out"
    out.mkdir()
    (out / "decisions.yml").write_text(decisions)
    (home / "apps.json").write_text(json.dumps(APPS))
    report = run.export(target, sources.read([home / "apps.json"]), out)
    values = Path(f"{home}/.runbook-secrets{out}")
    for path in (values / secret.file for app in report.apps for secret in app.secrets):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(VALUE)
    return report.command, values


def shell(command: str, home: Path, status: int = 0) -> str:
    environment = {"HOME": str(home), "PATH": f"{real_kubernetes.programs()}:{os.defpath}"}
    result = subprocess.run(
        ["sh", "-c", command], cwd=home / "out", env=environment, input="", capture_output=True, text=True, timeout=600
    )
    assert result.returncode == status, result.stderr
    return result.stderr if status else result.stdout


def test_kubernetes_gets_namespaces_and_secrets(tmp_path: Path) -> None:
    def stored() -> dict[str, str]:
        items = json.loads(shell("kubectl get secrets --all-namespaces -o json", tmp_path))["items"]
        assert not any("annotations" in item["metadata"] for item in items)
        return {
            f"{item['metadata']['namespace']}/{item['metadata']['name']}/{key}": base64.b64decode(value).decode()
            for item in items
            for key, value in item["data"].items()
        }

    command, values = prepared("kubernetes", tmp_path, "namespaces: {/shop: shop}\npull_secret: login\n")
    with real_kubernetes.api_server(tmp_path) as server:
        real_kubernetes.write_kubeconfig(server, tmp_path)
        assert "config.json with the login" in shell(command, tmp_path, status=1)
        (values / "config.json").write_text('{"auths": {}}')
        (values / "job" / "PW").write_text("corrected")
        shell(command, tmp_path)
        assert stored() == {
            "default/job/PW": "corrected",
            "default/login/.dockerconfigjson": '{"auths": {}}',
            "shop/login/.dockerconfigjson": '{"auths": {}}',
            "shop/shop-web/PW": VALUE,
            "shop/shop-web/SECRET_CMD_1": VALUE,
        }
        shell("kubectl apply -k .", tmp_path)

        shell("kubectl delete secret job && kubectl create secret generic job --from-literal=PW=theirs", tmp_path)
        assert "conflict" in shell(command, tmp_path, status=1)
        assert stored()["default/job/PW"] == "theirs"


def test_compose_gets_the_variables(tmp_path: Path) -> None:
    command, _ = prepared("compose", tmp_path)
    script = command.removesuffix("docker compose up --detach")
    project = json.loads(shell(f"{script} {shlex.quote(str(conda_forge.compose()))} config --format json", tmp_path))
    variables = project["services"]["shop-web"]["environment"]
    assert variables["PW"] == variables["SECRET_CMD_1"] == VALUE.replace("$", "$$")  # `config` escapes again
