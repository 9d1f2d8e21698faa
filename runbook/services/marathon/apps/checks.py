"""The check that each task of an app answers over HTTP."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import NamedTuple

lazy import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome
from runbook.errors import ServiceError
from runbook.hosts.ssh.routes import route_note
from runbook.secrets import mask
from runbook.services.common.http.client import Endpoint, Timeouts
from runbook.services.marathon.apps.diagnose import explain_app
from runbook.services.marathon.apps.fit import slaves_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.normal_form import app_id
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.views.findings import Findings

PATIENCE = Timeouts(connect=2.0, read=3.0, whole=5.0)
LONGEST_ANSWER = 1 << 20
"""Reading an answer stops after this many bytes."""
EXCERPT = 300
"""The maximum length of an answer's excerpt, in characters."""


def answers(site: Site, name: str, text: str) -> CheckOutcome:
    """Check that all instances of an app run, and answer an HTTP request with `text` (4.3).

    If instances are missing, the outcome explains why. Raises ServiceError if Marathon does not answer.
    """
    with Marathon.of(site) as marathon:
        if (listed := marathon.find(name)) is None:
            return CheckOutcome(False, f"there is no app {app_id(name)}", hint="deploy it", evaluated=False)
        app, names = MarathonApp.of(listed), host_names(site)
        addresses = {host.name: host.address for host in site.hosts}
        replies = [_request_task(task, text, names, addresses) for task in app.instance_tasks]
        missing = len(replies) < app.instances
        findings = explain_app(marathon, name, lambda: slaves_of(site)) if missing else Findings(name, ())
    failed_places = [place for place, reply in replies if not reply.matches]
    parts = [f"{len(replies)} of {plural(app.instances, 'instance')} running"] if missing else []
    parts += [finding.summary for finding in findings]
    if failed_places:
        parts.append(f"{', '.join(failed_places)} did not answer '{text}'")
    elif replies:
        parts.append(f"{', '.join(place for place, _ in replies)} answered '{text}'")
    rows = [(place, f"{'✓' if reply.matches else '✗'} {reply.excerpt}") for place, reply in replies]
    hints = [finding.hint for finding in findings] or ["read the task's output in its sandbox (Mesos web UI)"]
    blamed = [
        names.get(task.host, task.host)
        for task, (_, reply) in zip(app.instance_tasks, replies, strict=True)
        if not (reply.matches or missing)
    ]
    return CheckOutcome(
        not (missing or failed_places),
        "; ".join(parts) or "the app has 0 instances",
        pd.DataFrame(rows, columns=["host:port", "answer"]),
        "; ".join(dict.fromkeys(hints)),
    ).blaming(*blamed)


class _Reply(NamedTuple):
    """Whether an answer contains the expected text, and an excerpt of the answer, or the error."""

    matches: bool
    excerpt: str


def _request_task(
    task: MarathonTask, text: str, names: Mapping[str, str], addresses: Mapping[str, str]
) -> tuple[str, _Reply]:
    """Send an HTTP GET to a task's first port. Return its `host:port`, and the reply.

    The excerpt begins with `text` if the beginning of the answer does not contain it.
    `names` maps the addresses of hosts to their names. A host of the site is asked at its entry in `addresses`: the
    name that its slave reports may mean nothing on this machine, or another host.
    """
    if not task.ports:
        return task.id, _Reply(False, "it has no port")
    host = addresses.get(names.get(task.host, ""), task.host)
    port = task.ports[0]
    place = f"{names.get(host, host)}:{port}{route_note(host)}"
    content = b""
    deadline = time.monotonic() + PATIENCE.whole
    with Endpoint(f"http://{host}:{port}", timeouts=PATIENCE) as endpoint:
        try:
            with endpoint.download("/") as pieces:
                for piece in pieces:  # the answer of a loop around nc, or of a stream, may never end
                    content += piece
                    if text.encode() in content or len(content) > LONGEST_ANSWER or time.monotonic() > deadline:
                        break
        except ServiceError as error:
            return place, _Reply(False, error.message)
    whole = " ".join(content.decode("utf-8", "replace").splitlines()).strip()
    reply = mask(whole) or "(nothing)"
    length = max(EXCERPT, len(text) + 1)
    if text in reply and text not in reply[:length]:
        reply = f"…{reply[reply.index(text) :]}"
    return place, _Reply(text in whole, f"{reply[:length]}…" if len(reply) > length else reply)
