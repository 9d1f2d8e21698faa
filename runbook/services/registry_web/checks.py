"""Checks of chapter 8: the web UI lists what the registry has, and queries the address of the registry."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

lazy import pandas as pd

from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome
from runbook.services.registry.client import Registry
from runbook.services.registry.container import ContainerReport
from runbook.services.registry_web.client import PAGES, Listing, read_listing, web_ui
from runbook.services.registry_web.steps import queried_address
from runbook.site import HostParameters, Site
from runbook.views.cells import flag_cell

FIRST_PAGE = 100
"""Number of repositories shown by web UI versions without paging: the default page size of a registry."""

SHOWN = 20
"""Maximum number of repositories in a message or table."""
NEEDS_PAGES = "use a version from 0.1.0 on, which has pages, with `registry_web.variables: url` (section 8.3.1)"
"""The hint for a web UI that works, and shows only its first page."""


def lists_registry(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that the web UI of a host lists what the registry has. Raises ServiceError and SecretError."""
    with web_ui(site, host) as endpoint, Registry.of(site) as registry:
        return compare(read_listing(endpoint), registry)


def compare(listing: Listing, registry: Registry) -> CheckOutcome:
    """Check that a listing contains exactly the repositories that have tags. Raises ServiceError.

    An incomplete listing is compared up to its last repository.
    """
    existing = list(_limit_to_listing(listing, registry.repositories()))
    listed = set(listing.repositories)
    unknown = sorted(listed.difference(existing))[:SHOWN]
    unlisted = (name for name in existing if name not in listed and registry.tags(name, missing_ok=True))
    missing = list(islice(unlisted, SHOWN))
    rows = [(name, True, False) for name in missing] + [(name, False, True) for name in unknown]
    if not rows:
        if not listed:
            text = "both are empty: an image that is pushed (section 7.4) must appear there"
        else:
            text = (
                f"both list {plural(len(listed), 'repository', 'repositories')}: {first(listing.repositories, SHOWN)}"
            )
        if not listing.complete:
            text += f"; compared the first {PAGES} pages"
        return CheckOutcome(True, text, _build_table([(name, True, True) for name in listing.repositories[:SHOWN]]))
    messages = [f"missing in the web UI: {', '.join(missing)}"] if missing else []
    messages += [f"missing in the registry: {', '.join(unknown)}"] if unknown else []
    hint = "run the diagnosis (section 8.3.2)"
    if not listed:
        messages.append(f"the web UI shows: {listing.text}")
    elif listing.complete and len(listed) >= FIRST_PAGE and not unknown:
        messages.append(f"this version lists only the first {FIRST_PAGE}")
        hint = NEEDS_PAGES
    return CheckOutcome(False, "; ".join(messages), _build_table(rows), hint)


def _build_table(rows: Sequence[tuple[str, bool, bool]]) -> pd.DataFrame:
    cells = [(name, *(flag_cell(listed, "✓ listed", "✗ missing") for listed in flags)) for name, *flags in rows]
    return pd.DataFrame(cells, columns=["repository", "registry", "web UI"], dtype=object)


def _limit_to_listing(listing: Listing, names: Iterable[str]) -> Iterator[str]:
    """Yield `names`; if the listing is incomplete, only up to its last repository."""
    if not listing.complete and not listing.repositories:
        return  # the pages that were read contain only repositories without tags
    for name in names:
        yield name
        if not listing.complete and name == listing.repositories[-1]:
            return


def queries_registry(site: Site, web_uis: Sequence[ContainerReport], registry: ContainerReport) -> CheckOutcome:
    """Check that each web UI queries the address and port at which the registry is published (8.3.4)."""
    if registry.problem or not any(web_ui.inspected for web_ui in web_uis):
        failed = [report for report in (registry, *web_uis) if report.problem]
        text = "; ".join(dict.fromkeys(f"{report.host.name}: {report.problem}" for report in failed))
        outcome = CheckOutcome(False, text, hint="run section 7.3, then section 8.2", evaluated=False)
        return outcome.blaming(*(report.host.name for report in failed))
    rows = list(_compare_addresses(site, web_uis, registry))
    shown = [(*row, f"✗ {fault}" if fault else "✓ the same") for *row, fault in rows]
    table = pd.DataFrame(shown, columns=["web UI on", "queries", "registry at", "state"])
    wrong = [f"{host}: {fault}" for host, _, _, fault in rows if fault]
    text = "; ".join(wrong) or f"the web UI queries {rows[0][1]}"
    blamed = [host for host, _, _, fault in rows if fault]
    return CheckOutcome(not wrong, text, table, "run section 8.2: it corrects the variables").blaming(*blamed)


def _compare_addresses(
    site: Site, web_uis: Sequence[ContainerReport], registry: ContainerReport
) -> Iterator[tuple[str, str, str, str]]:
    """Yield for each web UI its host, the address that it queries, that of the registry, and its fault, if any."""
    ports = registry.published(site.registry.container_port)
    published = ", ".join(f"{registry.host.address}:{port}" for port in ports) or "not published"
    for report in web_uis:
        address = queried_address(report.environment, site.registry_web.variables)
        queried = "" if report.problem or address is None else f"{address[0]}:{address[1]}"
        if report.problem:
            fault = report.problem
        elif address is None:
            fault = "its variables contain no valid address"
        elif address[1] not in ports:
            fault = f"it queries port {address[1]}, the registry is at {published}"
        elif address[0] != registry.host.address:
            fault = f"it queries {address[0]}, the registry is on {registry.host.address}"
        else:
            fault = ""
        yield report.host.name, queried, published, fault
