"""The double of the registry web UI with a real registry that has TLS and a user, as in chapter 8."""

import base64
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import bcrypt

from rehearsal.doubles.registry_web.server import Server, Settings
from runbook.secrets import Secret
from runbook.services.common.http.client import Endpoint
from runbook.services.registry.client import Registry
from runbook.services.registry_web.checks import compare
from runbook.services.registry_web.client import read_listing
from tests.support.programs.registry import Pusher, layer, running
from tests.support.samples.certificates import Authority, write

USER, PASSWORD = "reader", "horse-battery"


@contextmanager
def page(**variables: str) -> Iterator[Endpoint]:
    with Server(("127.0.0.1", 0), Settings.of(variables)) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            with Endpoint(f"http://127.0.0.1:{server.server_port}") as endpoint:
                yield endpoint
        finally:
            server.shutdown()
            thread.join()


def test_a_secure_registry_is_listed_only_with_all_variables(binary: Path, tmp_path: Path) -> None:
    authority = Authority()
    write(tmp_path, *authority.sign("127.0.0.1"), authority.pem)
    hashed = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
    (tmp_path / "htpasswd").write_text(f"{USER}:{hashed}\n")
    http = {"tls": {"certificate": str(tmp_path / "c.pem"), "key": str(tmp_path / "k.pem")}}
    users = {"htpasswd": {"realm": "site", "path": str(tmp_path / "htpasswd")}}
    with (
        running(binary, tmp_path / "registry", http=http, auth=users) as daemon,
        Registry(daemon.url, auth=(USER, Secret(PASSWORD)), ca=tmp_path / "ca.pem") as registry,
    ):
        pusher = Pusher(daemon.url)
        pusher.trust(str(tmp_path / "ca.pem"))
        pusher.session.auth = (USER, PASSWORD)
        pusher.image("demo/hello", "1", (layer("one"),))
        url = {"REGISTRY_URL": f"{daemon.url}/v2"}
        trusts = {"REGISTRY_TRUST_ANY_SSL": "true"}
        user = {"REGISTRY_BASIC_AUTH": base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}
        with page(**url, **trusts, **user) as endpoint:
            outcome = compare(read_listing(endpoint), registry)
            assert (outcome.holds, outcome.text) == (True, "both list 1 repository: demo/hello")
            assert "1</a>" in endpoint.get("/repository/tags/demo%2Fhello").text
        for incomplete, message in (({**url, **user}, "CERTIFICATE_VERIFY_FAILED"), ({**url, **trusts}, "status 401")):
            with page(**incomplete) as endpoint:
                outcome = compare(read_listing(endpoint), registry)
                assert not outcome.holds
                assert message in outcome.text
