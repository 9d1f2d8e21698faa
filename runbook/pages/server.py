"""Serve a page with Voilà, for users without JupyterLab: `runbook console` and `runbook board`.

Voilà runs the notebook in a new Jupyter kernel each time someone opens the page, so that all visitors have their own
session and record. By default the server listens on the loopback interface only. Access requires the token in the URL
that is printed at the start; the token is in no command line, file or log. The page loads nothing from other servers
(Voilà's own template would load scripts from a CDN), so that it works in a closed network.
"""

import copy
import ipaddress
import logging
import os
import re
import signal
import socket
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from secrets import token_urlsafe
from typing import Any

from nbformat import NotebookNode
from papermill.iorw import load_notebook_node
from papermill.parameterize import parameterize_notebook
from tornado.escape import url_unescape
from tornado.httputil import HTTPHeaders, HTTPServerRequest
from tornado.routing import Matcher, Rule
from tornado.web import ErrorHandler, OutputTransform, RequestHandler
lazy from jupyter_server import DEFAULT_STATIC_FILES_PATH
lazy from jupyter_server.base.handlers import JupyterHandler
lazy from jupyter_server.log import log_request
lazy from traitlets.config import Config
lazy from voila.app import Voila
lazy from voila.voila_identity_provider import VoilaIdentityProvider

from runbook import own
from runbook._util import sockets
from runbook._util.paths import upwards
from runbook.engine.modes import Mode
from runbook.errors import COMMAND_LINE, ParameterError
from runbook.run import signals
from runbook.run.chapter import Chapter
from runbook.run.kernels import jupyter_environment
from runbook.run.kernels.kernelspecs import OwnPython
from runbook.run.notebooks import Notebook
from runbook.secrets import mask_output, register
from runbook.site import Site

IDLE_TIMEOUT = 600
"""Seconds after which a session ends if its page disappeared without closing it, as after a browser crash."""
IDLE_INTERVAL = 20
"""Seconds between two checks for such sessions."""
SHUTDOWN_TIMEOUT = 7200.0
"""Seconds until a kernel that shuts down is killed. After half of them, SIGTERM cuts off a running action."""
ENDING = (
    "ending the sessions; a running action is completed first, so wait. To cut it off, kill this process (SIGKILL), "
    "then look at `runbook status`.\n"
)
LOGS = ("tornado.access", "tornado.application", "tornado.general")
"""Loggers whose messages may contain the URL of a request, and therefore the token."""
POLICY = (
    "default-src 'self'; script-src 'self' 'unsafe-inline' 'unsafe-eval' blob:; style-src 'self' 'unsafe-inline'; "
    "img-src 'self' data:; font-src 'self' data:; connect-src 'self'; form-action 'self'; frame-ancestors 'none'"
)
"""Content-Security-Policy of a page: it allows what Voilà and JupyterLab need, from this server only.

`blob:` is for anywidget, which imports the modules that the kernel sends from URLs of this kind.
"""


@dataclass(frozen=True)
class ServedPage:
    """A notebook to serve as a page.

    `notebook` is its path in the directory of the runbook. `chapter` is the class that it opens. `title` is
    printed at the start, with `site` filled in. `examine` raises an error if the page could not work.
    """

    notebook: Path
    title: str
    chapter: type[Chapter]
    examine: Callable[[Site], None] = lambda site: None


def serve(
    page: ServedPage,
    site_file: Path,
    *,
    bind: str,
    port: int,
    mode: Mode,
    show: Callable[[str], None],
    reason: str = "",
    **parameters: str,
) -> None:
    """Serve a page until Ctrl-C, SIGTERM or SIGHUP. `show` prints messages for the operator.

    Each visit records the `reason`. `parameters` are further parameters of the notebook. Raises, before it listens,
    ParameterError (for the parameter file, a missing role or notebook, or an unusable address), and what
    `page.examine` raises.
    """
    site = Site.load(site_file)
    if problems := site.lacking(page.chapter.number, page.chapter.needs):
        raise ParameterError(problems)
    page.examine(site)
    notebook = upwards(page.notebook)
    if not notebook.is_file():
        hint = "start the command in the directory of the runbook"
        message = f"{page.notebook} is not in the working directory"
        raise ParameterError.of(COMMAND_LINE, "", message, hint)
    own.refuse_foreign(notebook.parent, [notebook])
    sockets.check_port(bind, port, "bind", "choose another --port or --bind")
    token = token_urlsafe(32)
    values = {"site_file": str(site.file.absolute()), "mode": mode.value, "approve_all": False, **parameters}
    if reason:
        if "reason" not in Notebook(notebook).defaults:
            hint = "update the notebook with `runbook init --upgrade DIRECTORY`, or remove --reason"
            raise ParameterError.of(notebook, "reason", "the notebook has no such parameter", hint)
        values["reason"] = reason
    with jupyter_environment.isolated():
        server = _create_server(notebook, _prepare_notebook(notebook, values), bind, port, token)
        show(f"{page.title.format(site=site)}, mode {mode}:")
        show(f"  http://{_format_url_host(bind)}:{port}/?token={token}")
        show(f"Whoever has this address can use the page. Each visit leaves a record in {upwards('outputs')}.")
        if not _is_loopback(bind):
            show(
                f"Other machines can reach {bind}, and HTTP is not encrypted: put a proxy with TLS in front of it that "
                f"passes on `Host: {_format_url_host(bind)}:{port}`."
            )
        show("Press Ctrl-C to end.")
        server.start()
    show("ended")


def _prepare_notebook(notebook: Path, parameters: dict[str, Any]) -> NotebookNode:
    """Return the notebook with its parameters, and without text cells: they explain the notebook, not the page."""
    prepared: NotebookNode = parameterize_notebook(
        load_notebook_node(str(notebook)), parameters, kernel_name="python3", language="python"
    )
    prepared.cells = [cell for cell in prepared.cells if cell.cell_type == "code"]
    return prepared


def _create_server(notebook: Path, prepared: NotebookNode, bind: str, port: int, token: str) -> Any:
    """Return an unstarted Voilà server that runs the notebook `prepared` for everyone who opens its page. Also mask the
    token in this process's logs, and let SIGHUP end the server.
    """

    class PageServer(Voila):  # type: ignore[misc]  # voila has no types
        """Voilà with additional rules, which are applied before its own."""

        def listen(self) -> None:
            self.app.default_router.rules[:0] = _build_routing_rules(bind)
            self.app.add_transform(_WithoutForeignStyles)
            super().listen()

        def stop(self) -> None:
            """Wait for the kernels. A further signal would cut off their actions, so it only repeats the message."""

            def explain(*_: object) -> None:
                os.write(2, ENDING.encode())  # print() may fail in a handler

            signals.handle(explain)
            explain()
            super().stop()

    server = PageServer(config=Config(_build_settings(notebook, prepared, bind, port, token)), config_file_paths=[])
    server.initialize([])
    register(token)
    for logger in (server.log, *map(logging.getLogger, LOGS)):
        logger.addFilter(_mask_log_record)
    logging.getLogger("tornado.general").setLevel(logging.ERROR)  # its warnings are also in the log of the server
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # as set by nohup
        signal.signal(signal.SIGHUP, signal.getsignal(signal.SIGTERM))
    return server


def _build_settings(
    notebook: Path, prepared: NotebookNode, bind: str, port: int, token: str
) -> dict[str, dict[str, Any]]:
    """Return the configuration of Voilà, by class name."""

    def prelaunch(request: RequestHandler, notebook: NotebookNode, cwd: str) -> NotebookNode:
        """Return the notebook to run. Reading `xsrf_token` sets its cookie, which Voilà omits: without it the page
        cannot report that it is closed."""
        _ = request.xsrf_token
        return copy.deepcopy(prepared)

    return {
        "Voila": {
            "ip": bind,
            "port": port,
            "port_retries": 0,
            "notebook_path": str(notebook.absolute()),
            "open_browser": False,
            "log_level": logging.WARNING,
            "token": token,
            "identity_provider_class": VoilaIdentityProvider,  # the default class lets users set a password
            "connection_dir_root": str(sockets.root(f"voila_{'x' * 8}/kernel-{'x' * 36}-ipc-99")),
            "tornado_settings": {
                "headers": {"Content-Security-Policy": POLICY, "Referrer-Policy": "no-referrer"},
                "log_function": log_request,  # logs only failed requests
                "static_path": DEFAULT_STATIC_FILES_PATH,  # omitted by Voilà, but needed by the error pages
                "static_url_prefix": "/voila/static/",
            },
        },
        "VoilaConfiguration": {
            "prelaunch_hook": prelaunch,
            "kernel_spec_manager_class": OwnPython,
            "show_tracebacks": True,  # named errors are shown as their message only
            "file_allowlist": [],
            "allow_template_override": "NO",
        },
        "MappingKernelManager": {
            "root_dir": os.getcwd(),  # so that records are in the same directory as those of rollouts
            "cull_idle_timeout": IDLE_TIMEOUT,
            "cull_interval": IDLE_INTERVAL,
        },
        "KernelManager": {
            "shutdown_wait_time": SHUTDOWN_TIMEOUT,
            "transport": "ipc",  # TCP would be open to every user of this machine
            "autorestart": False,  # a restarted kernel would have no page
        },
        "IdentityProvider": {"cookie_options": {"httponly": True, "samesite": "Strict"}},
    }


def _build_routing_rules(bind: str) -> list[Rule]:
    """Return the routing rules: refuse foreign `Host:` headers and non-static template paths, and accept the token."""

    class ExchangeToken(JupyterHandler):
        """Exchange the token in the URL for a cookie, which JupyterHandler sets."""

        def get(self) -> None:
            self.set_header("Cache-Control", "no-store")
            self.redirect("/" if self.current_user else "/login")

    def is_foreign(request: HTTPServerRequest) -> bool:
        return not is_own(request.host, bind)

    def is_outside(request: HTTPServerRequest) -> bool:
        path = url_unescape(request.path, plus=False)
        return path.startswith(_TEMPLATES) and not _TEMPLATE_FILE.fullmatch(path.removeprefix(_TEMPLATES))

    def has_token(request: HTTPServerRequest) -> bool:
        return request.path == "/" and "token" in request.arguments

    return [
        Rule(_Condition(is_foreign), ErrorHandler, {"status_code": 403}),
        Rule(_Condition(is_outside), ErrorHandler, {"status_code": 404}),
        Rule(_Condition(has_token), ExchangeToken),
    ]


_FOREIGN_STYLE = re.compile(rb'<link\b[^>]*\bhref="https?://[^>]*>')


class _WithoutForeignStyles(OutputTransform):
    """Removes links to style sheets on other servers, such as the icon styles in Voilà's template.

    The browser would refuse to load them (POLICY), and report an error for each. Voilà sends the page in chunks.
    """

    def transform_first_chunk(
        self, status_code: int, headers: HTTPHeaders, chunk: bytes, finishing: bool
    ) -> tuple[int, HTTPHeaders, bytes]:
        self._applies = headers.get("Content-Type", "").startswith("text/html") and "Content-Length" not in headers
        return status_code, headers, self.transform_chunk(chunk, finishing)

    def transform_chunk(self, chunk: bytes, finishing: bool) -> bytes:
        return _FOREIGN_STYLE.sub(b"", chunk) if self._applies else chunk


_TEMPLATES = "/voila/templates/"
_TEMPLATE_FILE = re.compile(r"(?!\.)[^/\\\0]+/static(/(?!\.\.?(/|$))[^/\\\0]+)+")
"""The name of a template, `static`, and a path that does not lead upwards."""


class _Condition(Matcher):
    """Matches requests by a function."""

    def __init__(self, matches: Callable[[HTTPServerRequest], bool]) -> None:
        self._matches = matches

    def match(self, request: HTTPServerRequest) -> dict[str, Any] | None:
        return {} if self._matches(request) else None


def is_own(host: str, bind: str) -> bool:
    """Return whether a `Host:` header refers to this server, which listens on `bind`.

    Other names are refused to prevent DNS rebinding, in which another website points its own host name at this server.
    IP addresses cannot be rebound, so a server that listens on all addresses accepts any IP address.
    """
    name = re.sub(r":\d*$", "", host, flags=re.ASCII).strip("[]").lower()
    if name in ("localhost", "127.0.0.1", "::1", bind.lower(), _format_url_host(bind).strip("[]").lower()):
        return True
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return bind in ("0.0.0.0", "::", "")


def _mask_log_record(entry: logging.LogRecord) -> bool:
    """Mask the token in a log record, and return whether to log it.

    The warning that saved outputs are not trusted is dropped, because the notebook has none.
    """
    entry.msg, entry.args = mask_output(entry.getMessage()), ()
    return not entry.msg.endswith("is not trusted")


def _is_loopback(bind: str) -> bool:
    try:
        return ipaddress.ip_address(bind).is_loopback
    except ValueError:
        return bind == "localhost"


def _format_url_host(bind: str) -> str:
    if bind in ("0.0.0.0", "::", ""):
        return socket.gethostname()
    return f"[{bind}]" if ":" in bind else bind
