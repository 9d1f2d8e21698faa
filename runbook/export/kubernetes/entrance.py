"""Translate virtual hosts into Ingresses or Gateway API routes, with their TLS and redirects.

An Ingress has no field for a redirect, so that needs the name of the controller.
Sources: kubernetes/api (`networking/v1`); the Gateway API's definitions of Gateway and HTTPRoute; ingress-nginx,
`docs/examples/rewrite/README.md`. `tests/lab/test_export_reach.py` runs Traefik.
"""

from runbook.export.causes import BALANCER, DETAIL, EXPOSURE
from runbook.export.decisions import Decisions
from runbook.export.kubernetes.network import metadata, number_of
from runbook.export.ledger import Cause, Cursor, Harm
from runbook.export.plan import ExportPlan, PlannedApp, dns_label, unused
from runbook.export.reach import VirtualHost
from runbook.export.reading.balancers import Frontend
from runbook.export.yaml_text import Json

HELD_BACK = Cause("ingress", "An Ingress is held back, because it could make the app public", Harm.OUTAGE)
NO_TLS = Cause("tls", "A virtual host loses HTTPS", Harm.OUTAGE)

_GATEWAY = "marathon"
_GATEWAY_API = "gateway.networking.k8s.io/v1"


def objects(app: PlannedApp, decisions: Decisions, taken: set[str]) -> list[Json]:
    """Return an app's Ingresses or routes, set `entrance` on each routed host, and update `taken` and the ledger."""
    _report_settings(app)
    main = app.reach.destinations.get(app.name)
    for site in app.reach.virtual_hosts:
        port = site.front.port
        if _decide_whether_to_route(app, site, decisions) and main and main.leads(number_of(app, port), port):
            site.entrance = "the gateway" if decisions.gateway_class else "the ingress controller"
            site.has_tls = site.front.has_tls and bool(decisions.certificate_of(site.host))
    sites = [site for site in app.reach.virtual_hosts if site.entrance]
    if decisions.gateway_class:
        return _build_http_routes(app, sites, decisions, taken)
    return _build_ingresses(app, sites, decisions, taken)


def gateway(plan: ExportPlan) -> Json | None:
    """Return the Gateway with a listener for HTTP and each certificate; None without `gateway_class` or routes."""
    decisions = plan.decisions
    sites = [(app, site) for app in plan.apps for site in app.reach.virtual_hosts if site.entrance]
    if not decisions.gateway_class or not sites:
        return None
    namespaces = sorted({app.namespace for app, _ in sites if app.namespace})
    allowed = None
    if namespaces and namespaces != [decisions.namespace]:
        among = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces}
        allowed = {"namespaces": {"from": "Selector", "selector": {"matchExpressions": [among]}}}
    listeners = {"http": {"name": "http", "protocol": "HTTP", "port": 80, "allowedRoutes": allowed}}
    for host in sorted({site.host for _, site in sites if site.has_tls}):
        name = _name_listener(host, decisions)
        listeners[name] = {
            "name": name,
            "protocol": "HTTPS",
            "port": 443,
            "hostname": None if name == "https" else host,
            "tls": {"mode": "Terminate", "certificateRefs": [{"name": decisions.certificate_of(host)}]},
            "allowedRoutes": allowed,
        }
    spec = {"gatewayClassName": decisions.gateway_class, "listeners": list(listeners.values())}
    head = {"name": _GATEWAY, "namespace": decisions.namespace}
    return {"apiVersion": _GATEWAY_API, "kind": "Gateway", "metadata": head, "spec": spec}


def _report_settings(app: PlannedApp) -> None:
    """Add remarks on the load balancer labels of an app that cannot be exported."""
    for at in app.balancing.unusable if app.decided.ingress is not False else ():
        reason = "the labels name no host, path and listening port that an Ingress can have"
        at.refused(reason, "write the Ingress by hand, or decide `ingress: false`", BALANCER)
    for front in app.balancing.frontends:
        for at in front.tuning if front.routes else (*front.tuning, *front.route_guards):
            at.refused("a setting of the load balancer that is not exported", "set it in its successor", BALANCER)
        if front.certificate is not None:
            _report_certificate(app, front.certificate)


def _report_certificate(app: PlannedApp, at: Cursor) -> None:
    """Add a remark that the Service lacks the certificate of the load balancer's service port."""
    reason = "the load balancer used this certificate only on the service port; the Service has no TLS"
    if app.decided.service_type == "ClusterIP":
        at.refused(reason, "for a virtual host, `tls` names the certificate", DETAIL)
    else:
        at.refused(reason, "decide the app's `service_type`: ClusterIP if no client outside used this port", BALANCER)


def _decide_whether_to_route(app: PlannedApp, site: VirtualHost, decisions: Decisions) -> bool:
    """Return whether a virtual host gets a route, and add remarks on any protection that it would lose.

    Without a decision, only a public host that keeps all its protection gets one.

    No decision drops the protection of an app that stays: nobody is asked to read its remarks.
    """
    front, decided = site.front, app.decided.ingress
    if decided is False:
        return False
    lost_protections: list[tuple[Cursor, str]] = [(at, "add the setting in patches/") for at in front.route_guards]
    if front.redirect is not None and not _has_redirect(site, decisions):
        lost_protections.append((front.redirect, "decide `tls`, with `gateway_class` or `ingress_controller`"))
    is_published = (decided or not (front.doubt or lost_protections)) and not (app.stays and lost_protections)
    if front.doubt and not is_published:
        reason = f"{front.doubt}; the Ingress is held back, because it may make the app public"
        front.at.approximated(reason, "check who can reach the new entrance, and decide `ingress`", HELD_BACK)
    for at, hint in lost_protections:
        if is_published:
            reason = "the Ingress lacks this setting, and makes the app public without it"
            at.refused(reason, hint if at is front.redirect else f"{hint}, and `accept` this remark", EXPOSURE)
        else:
            reason = "the Ingress is held back: it would make the app public without this setting"
            at.refused(reason, hint if at is front.redirect else f"{hint}, and decide `ingress: true`", HELD_BACK)
    if is_published and front.has_tls:
        _report_tls(front, site.host, decisions)
    return is_published


def _report_tls(front: Frontend, host: str, decisions: Decisions) -> None:
    """Add a remark if a host has no certificate, or the controller may redirect its HTTP; none with `tls: false`."""
    if decisions.tls is False:
        return
    if not decisions.certificate_of(host):
        reason = f"the load balancer may also have served https://{host}; the new entrance has no certificate for it"
        front.at.approximated(reason, "decide `tls`: the Secret with the certificate, or false for none", NO_TLS)
    elif not _can_redirect(decisions):
        reason = "with a certificate, some ingress controllers redirect all HTTP to HTTPS"
        front.at.approximated(reason, "decide `ingress_controller`, or check yours", DETAIL)


def _can_redirect(decisions: Decisions) -> bool:
    return bool(decisions.gateway_class or decisions.ingress_controller)


def _has_redirect(site: VirtualHost, decisions: Decisions) -> bool:
    """Return whether the new ingress or gateway redirects this host's HTTP to HTTPS."""
    has_certificate = site.front.has_tls and bool(decisions.certificate_of(site.host))
    return site.front.redirect is not None and has_certificate and _can_redirect(decisions)


def _build_ingresses(app: PlannedApp, sites: list[VirtualHost], decisions: Decisions, taken: set[str]) -> list[Json]:
    """Return one Ingress for plain hosts, and one (named in `taken`) for redirected ones, with any Middleware."""
    result: list[Json] = []
    for redirects in (False, True):
        chosen = [site for site in sites if _has_redirect(site, decisions) == redirects]
        if not chosen:
            continue
        head = {**metadata(app), "name": unused(f"{app.name}-https", taken) if result else app.name}
        certificates: dict[str, dict[str, None]] = {}
        for site in chosen:
            if site.has_tls:
                certificates.setdefault(decisions.certificate_of(site.host), {})[site.host] = None
        annotations = None
        if decisions.ingress_controller == "ingress-nginx" and certificates:
            annotations = {"nginx.ingress.kubernetes.io/ssl-redirect": str(redirects).lower()}
        if decisions.ingress_controller == "traefik" and redirects:
            spec: Json = {"redirectScheme": {"scheme": "https", "permanent": True}}
            result.append({"apiVersion": "traefik.io/v1alpha1", "kind": "Middleware", "metadata": head, "spec": spec})
            middleware = f"{app.namespace}-{head['name']}@kubernetescrd"
            annotations = {"traefik.ingress.kubernetes.io/router.middlewares": middleware}
        spec = {
            "ingressClassName": decisions.ingress_class,
            "tls": [{"hosts": list(hosts), "secretName": name} for name, hosts in certificates.items()] or None,
            "rules": [_build_ingress_rule(app, site) for site in chosen],
        }
        head = {**head, "annotations": annotations}
        result.append({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": head, "spec": spec})
    return result


def _build_ingress_rule(app: PlannedApp, site: VirtualHost) -> Json:
    backend = {"service": {"name": app.name, "port": {"number": number_of(app, site.front.port)}}}
    return {"host": site.host, "http": {"paths": [{"path": site.path, "pathType": "Prefix", "backend": backend}]}}


def _build_http_routes(app: PlannedApp, sites: list[VirtualHost], decisions: Decisions, taken: set[str]) -> list[Json]:
    """Return an HTTPRoute for each virtual host, and one for each redirect. Their names are added to `taken`."""
    result = []

    def add_route(site: VirtualHost, listeners: list[str], suffix: str, rule: Json) -> None:
        parents = [{"name": _GATEWAY, "namespace": decisions.namespace, "sectionName": name} for name in listeners]
        matches = [{"path": {"type": "PathPrefix", "value": site.path}}]
        spec = {"parentRefs": parents, "hostnames": [site.host], "rules": [{"matches": matches, **rule}]}
        head = {**metadata(app), "name": unused(dns_label(f"{app.name}-{site.host}{site.path}{suffix}"), taken)}
        result.append({"apiVersion": _GATEWAY_API, "kind": "HTTPRoute", "metadata": head, "spec": spec})

    for site in sites:
        listeners = [_name_listener(site.host, decisions)] if site.has_tls else []
        if _has_redirect(site, decisions):
            redirect = {"type": "RequestRedirect", "requestRedirect": {"scheme": "https", "statusCode": 301}}
            add_route(site, ["http"], "-redirect", {"filters": [redirect]})
        else:
            listeners.insert(0, "http")
        add_route(site, listeners, "", {"backendRefs": [{"name": app.name, "port": number_of(app, site.front.port)}]})
    return result


def _name_listener(host: str, decisions: Decisions) -> str:
    """Return the name of the Gateway's HTTPS listener for a host. One with its own certificate has its own."""
    if isinstance(decisions.tls, dict) and host in decisions.tls:
        return f"https-{list(decisions.tls).index(host) + 1}"
    return "https"
