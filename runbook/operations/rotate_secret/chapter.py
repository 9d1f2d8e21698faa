"""Rotate passwords: the sections of the notebook `rotate_secret`."""

from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Annotated

import pandas as pd
from pydantic import PlainValidator

from runbook._util.paths import from_notebook
from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.engine.changing import record_standing
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.targets import READ_ONLY_HINT
from runbook.errors import SecretError, ServiceError, StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.operations.arguments import Validation
from runbook.operations.operation import Operation
from runbook.operations.rotate_secret import remainder
from runbook.operations.rotate_secret.marathon import RotatingMarathon
from runbook.operations.rotate_secret.mysql import AccountPassword
from runbook.operations.rotate_secret.passwords import (
    MARATHON,
    MYSQL,
    MYSQL_ROOT,
    PASSWORDS,
    REGISTRY,
    Password,
    find_uses,
)
from runbook.places.volumes import host_data
from runbook.run.chapter import section
from runbook.secrets import Secret, SecretReference
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.marathon.apps.listing import AppListing
from runbook.services.marathon.apps.own_apps import AppRollout, undeclared
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import defined_apps
from runbook.services.mysql import logins as mysql_logins
from runbook.services.mysql import steps as mysql_steps
from runbook.services.mysql.chapter import MySql
from runbook.services.mysql.client import Account
from runbook.services.registry import steps as registry_steps
from runbook.services.registry.chapter import RegistryChapter
from runbook.services.registry.logins import log_slaves_in
from runbook.services.registry_web.chapter import RegistryWeb
from runbook.site import Site
from runbook.site.arguments import Metavar, OperationArguments
from runbook.site.values import refusal
from runbook.steps.containers import RECREATE
from runbook.views.tables import Table

ROTATE = "rotate-secret"
"""The gate before any password is changed."""


def _parse_reference(value: object) -> SecretReference | None:
    """Return a reference, with the path of a file made absolute; None if it is empty. Raises a `refusal`."""
    if value in ("", None):
        return None
    try:
        reference = SecretReference(value if isinstance(value, str) else "")
        if reference.kind == "file":
            return SecretReference(f"file:{from_notebook(reference.target)}").within(Path.cwd())
        return reference
    except SecretError as error:
        raise refusal(error.message, "write env:NAME, file:PATH or keyring:SERVICE/USER") from None


OldValue = Annotated[SecretReference | None, PlainValidator(_parse_reference), Metavar("REFERENCE")]


class RotateSecret(Operation):
    """Change passwords from the old values in the arguments to those of the site. To undo it, swap the references.

    The sections return their changes, and raise GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError.
    """

    number = "rotate_secret"
    title = "Rotate a secret"

    class Arguments(OperationArguments):
        old_marathon: OldValue = None
        """A reference to the old value of marathon.credentials."""
        old_registry: OldValue = None
        """A reference to the old value of registry.password."""
        old_mysql_root: OldValue = None
        """A reference to the old value of mysql.root_password."""
        old_mysql: OldValue = None
        """A reference to the old value of mysql.password."""

    arguments: Arguments

    _is_reviewed = False

    def configure(self, *values: object, **given: object) -> None:
        """Set the arguments. Raises ParameterError unless each names a password of the site that has changed."""
        super().configure(*values, **given)
        named = {password: getattr(self.arguments, f"old_{password.name}") for password in PASSWORDS}
        self._old: dict[Password, SecretReference] = {password: old for password, old in named.items() if old}
        self.site.check_secrets()
        registry_steps.credentials(self.site)
        with Validation() as validation:
            if not self._old:
                hint = "name the old value of at least one, for instance -p old_mysql=env:OLD_MYSQL"
                validation.refuse("old_marathon", "no password is named", hint)
            for password, old in self._old.items():
                try:
                    for message, hint in self._find_objections(password, old):
                        validation.refuse(f"old_{password.name}", message, hint)
                except SecretError as error:
                    validation.refuse(f"old_{password.name}", error.message, error.hint or "")

    def _find_objections(self, password: Password, old: SecretReference) -> Iterator[tuple[str, str]]:
        """Yield a message and a hint for each reason not to rotate a password. Raises SecretError."""
        site = self.site
        if password.reference(site) is None:
            yield f"the site runs no service that the runbook reaches with {password}", "leave this argument out"
            return
        former = password.resolve(old)
        if former == self._resolve_new(password):
            yield f"{password} has the same password", f"let {password} refer to the new value, and keep the old one"
            return
        for host in password.list_hosts(site):
            if host.read_only:
                yield f"the rotation changes {host.name}, which has `read_only`", READ_ONLY_HINT
        others = {other.reference(site) for other in PASSWORDS}  # two passwords may have had the same value
        for key, app in site.declared_apps.items():
            for name, reference in find_uses(app, former):
                if reference is None or reference not in others:
                    message = f"{name} of {app_id(key)} ({site.app_origin(key)}) still has the old password"
                    yield message, f"let it refer to the new one, such as {{secret: {password.reference(site)}}}"

    @section("1", "Who will notice")
    def review(self) -> Table:
        """Check that each password has its old or its new value, list the clients, and ask at `rotate-secret`."""
        if MARATHON in self._old:
            refuse_containers(self.hosts("marathon"), "marathon")
        if REGISTRY in self._old:
            self._require_own_htpasswd()
        for password in PASSWORDS:
            if password.reference(self.site):
                claim = f"the value of {password} in force is known"
                outcome = self.check(claim, partial(self._check_known, password), 30.0, required=True).outcome
                if not outcome.holds and self.mode is not Mode.VERIFY:
                    raise StepFailed(outcome.text, outcome.hint)
        request, *_ = self.agree(self._build_requests, list)
        self._is_reviewed = True
        assert request.evidence is not None
        return Table(request.evidence, request.question)

    @section("2", "Marathon")
    def rotate_marathon(self) -> Table:
        """Restart each instance with the new credentials, the leader last."""
        if old := self._begin(MARATHON):
            RotatingMarathon(self.hosts("marathon").for_daemons(), MARATHON.replaced(self.site, old)).start()
        return self.changes()

    @section("3", "The registry")
    def rotate_registry(self) -> Table:
        """Restart the registry with the new password, and give that to the slaves and to the web UI."""
        if old := self._begin(REGISTRY):
            site = self._find_site_in_force(MARATHON)
            registry = self.include(RegistryChapter, site, site.hosts)
            registry.former_password = old.resolve()
            registry.run_container()
            log_slaves_in(registry.dockers, registry.former_password)
            if site.having("registry_web"):
                self.include(RegistryWeb, site, site.hosts).run_container()
        return self.changes()

    @section("4", "MySQL")
    def rotate_mysql(self) -> Table:
        """Change the accounts in the running server, then the password files on its host."""
        if passwords := [password for password in (MYSQL_ROOT, MYSQL) if self._begin(password)]:
            site = self._find_site_in_force(MARATHON)
            host, server = mysql_steps.data_host(site), mysql_logins.find_server(site)
            roots = [Account.root(site), Account.root(self._find_site_in_force(MARATHON, MYSQL_ROOT))]
            for password in passwords:
                self.run_step(AccountPassword(password.account(site), roots, host.name), server)
            files = mysql_steps.password_steps(site, [mysql_logins.precondition(site)])
            self.on([host], site).apply(files, name="passwords")
        return self.changes()

    @section("5", "Move the apps")
    def move_apps(self) -> Table:
        """Give the new values to the declared apps that run with them, as their chapters would.

        Without `improvements.mysql_password_files`, MySQL's own app is one of them.
        """
        self._require_review()
        hosts = self._select_hosts(MARATHON)
        if keys := self._list_declared_users(hosts.site, *self._old):
            for password in self._old:
                self.wait_until(f"{password} is in force", partial(self._prove, password), 30.0)
            with AppListing.of(hosts.site) as listing:
                AppRollout(hosts, keys, listing).execute("apps with a new password")
        if self._restarts_mysql:
            self.include(MySql, hosts.site, hosts.site.hosts).run_deployment()
        return self.changes()

    @section("6", "Only the new values work")
    def prove(self) -> Table:
        """Check on every instance that the new value works, and that the old one and none are refused.

        With the registry's password, each slave also pulls an image.
        """
        rows = []
        for password in self._old:
            result = self.check(f"only the new value of {password} works", partial(self._prove, password))
            rows.append((str(password), result.outcome.text))
        if REGISTRY in self._old and self.mode is not Mode.PLAN:
            registry = self.include(RegistryChapter, self.site, self.site.hosts)
            if self.may_act:
                registry.former_password = self._old[REGISTRY].resolve()
            rows.append(("pulls", registry.check_docker_access().outcome.text))
        if self.mode is Mode.APPLY:
            record_standing()
        return Table(pd.DataFrame(rows, columns=["item", "proof"]))

    @section("7", "What else a leaver may hold")
    def show_remainder(self) -> Table:
        """Show the SSH keys on the hosts, and the keys and secrets of the site that this run has not changed."""
        return remainder.tabulate(self.hosts(), [password.reference(self.site) for password in self._old])

    @property
    def _restarts_mysql(self) -> bool:
        return not (self.site.improvements.mysql_password_files or self._old.keys().isdisjoint({MYSQL_ROOT, MYSQL}))

    def _require_review(self) -> None:
        if self.mode is Mode.APPLY and not self._is_reviewed:
            raise StepFailed(f"the gate '{ROTATE}' has not been approved", "run section 1 first")

    def _begin(self, password: Password) -> SecretReference | None:
        """Return the old value of a password; None if it is not rotated. Raises StepFailed before the approval."""
        self._require_review()
        if password in self._old and self.mode is Mode.APPLY:
            state = "the rotation has not finished, so either the old or the new password may be in force"
            record_standing(state, hint="keep both values, and repeat the operation")
        return self._old.get(password)

    def _resolve_new(self, password: Password) -> Secret:
        reference = password.reference(self.site)
        assert reference is not None
        return password.resolve(reference)

    def _find_site_in_force(self, *passwords: Password) -> Site:
        """Return the site with the old values of those `passwords` whose new ones do not work yet."""
        site = self.site
        for password in passwords:
            if password in self._old and not _works(password, site):
                site = password.replaced(site, self._old[password])
        return site

    def _select_hosts(self, *passwords: Password) -> Hosts:
        return self.on(self.site.hosts, self._find_site_in_force(*passwords))

    def _check_known(self, password: Password) -> CheckOutcome:
        """Check that a password has the site's value or, if it is rotated, the old one. Raises ServiceError."""
        site = self._find_site_in_force(*dict.fromkeys([MARATHON, password]))
        if password in self._old:
            if password.is_in_force(site):
                is_new = password.reference(site) == password.reference(self.site)
                return CheckOutcome(True, f"it has the {'new' if is_new else 'old'} value")
            hint = f"let old_{password.name} refer to the value in force"
            return CheckOutcome(False, f"neither the old nor the new value of {password} works", hint=hint, final=True)
        try:
            if password.is_in_force(site):
                return CheckOutcome(True, "it is unchanged")
        except ServiceError as error:  # a service that is down must not keep another password from changing
            return CheckOutcome(True, f"it is not rotated, and was not compared: {error.message}")
        hint = f"if it has changed too, name its old value with -p old_{password.name}=REFERENCE"
        return CheckOutcome(False, f"{password} is refused", hint=hint, final=True)

    def _require_own_htpasswd(self) -> None:
        """Raise StepFailed if the registry's users are not in the file that the runbook edits."""

        def has_own(host: HostFacts) -> bool:
            exists = host.value(PathStatus(registry_steps.HTPASSWD)) is not None
            return exists and not registry_steps.keeps_own_files(self.site, host)

        if not all(self.hosts("registry").examine_checked(has_own).values()):
            message = f"the registry does not read its users from {registry_steps.HTPASSWD}"
            raise StepFailed(message, "change the password where it reads them, then apply chapters 7 and 8")

    def _list_declared_users(self, site: Site, *passwords: Password) -> list[str]:
        """Return the keys of the deployed apps whose declarations have the new value of a password."""
        words = list(map(self._resolve_new, passwords))
        keys = [key for key in site.app_order() if any(any(find_uses(site.apps[key], word)) for word in words)]
        deployed = {app["id"] for app in defined_apps(Cluster(site))} if keys else set()
        return [key for key in keys if app_id(key) in deployed]

    def _build_requests(self) -> list[GateRequest]:
        """Return the question at the gate, with the clients of each password, and then those of the later gates."""
        hosts = self._select_hosts(MARATHON, MYSQL_ROOT)
        site, rows = hosts.site, []
        apps = {app["id"]: app for app in defined_apps(Cluster(site))} if site.having("marathon") else {}
        for password, old in self._old.items():
            moved = list(map(app_id, self._list_declared_users(site, password)))
            if self._restarts_mysql and password in (MYSQL_ROOT, MYSQL):
                moved.append(app_id(site.mysql.app))
            former = password.resolve(old)
            foreign = [
                name for name in undeclared(site, apps) if any(find_uses({"env": _list_texts(apps[name])}, former))
            ]
            others = [name for name in dict.fromkeys([*foreign, *password.list_clients(hosts)]) if name not in moved]
            rows.append((str(password), password.effect, ", ".join(moved) or "none", first(others, 20) or "none found"))
        frame = pd.DataFrame(
            rows, columns=["parameter", "consequence", "apps that restart", "clients that you must update"]
        )
        return [GateRequest(ROTATE, f"change {', '.join(map(str, self._old))}", frame), *self._ask_ahead(site, apps)]

    def _ask_ahead(self, site: Site, apps: Mapping[str, App]) -> Iterator[GateRequest]:
        """Yield the gates that follow the change of a password. A refusal only then would lock its clients out."""
        restarting: dict[str, list[str]] = {}
        if REGISTRY in self._old:
            restarting[RECREATE] = ["the registry and its web UI"]
        if self._restarts_mysql:
            restarting["restart-stateful-app"] = [app_id(site.mysql.app)]
        for key in self._list_declared_users(site, *self._old):
            gate = "restart-stateful-app" if host_data(apps[app_id(key)]) else "change-app"
            restarting.setdefault(gate, []).append(app_id(key))
        for gate, names in restarting.items():
            yield GateRequest(gate, f"restart {first(names, 20)} with the new password; this gate asks again then")

    def _prove(self, password: Password) -> CheckOutcome:
        site = self.site if password == MARATHON else self._find_site_in_force(MARATHON)
        return password.prove(site, self._old[password])


def _list_texts(app: App) -> dict[str, str]:
    """Return the variables of a deployed app, without those that name a secret of Marathon's own store."""
    return {name: value for name, value in (app.get("env") or {}).items() if isinstance(value, str)}


def _works(password: Password, site: Site) -> bool:
    """Return whether the site's value is known to be in force. The next request reports a service that is silent."""
    try:
        return password.is_in_force(site)
    except ServiceError:
        return False
