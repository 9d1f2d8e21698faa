"""Validate a notebook's parameters and load its site, before the chapter has a lock or a record."""

from collections.abc import Mapping
from pathlib import Path

from runbook import output
from runbook._util.interactive import is_interactive
from runbook._util.names import unknown
from runbook._util.paths import from_notebook
from runbook.engine.modes import Mode
from runbook.errors import ParameterError, Problem
from runbook.run.cells import namespace
from runbook.site import Site
from runbook.site.arguments import NOTEBOOK
from runbook.site.own import sections_of
from runbook.site.rollout_secrets import register_secrets
lazy from runbook.run.chapter import Chapter

OPTIONS = ("plan", "approve", "approve_all", "reason")
"""The parameters that a notebook may leave out."""


def load_site(kind: type[Chapter], site_file: str | Path) -> Site:
    """Return the site of a parameter file, and mask all its secrets from now on.

    Raises ParameterError if it lacks what this kind of chapter needs.
    """
    site = Site.load(from_notebook(site_file))
    if missing := site.lacking(kind.number, kind.needs):
        raise ParameterError(missing)
    site.check_secrets({kind.number})
    register_secrets(site)
    output.keep_all()
    for declared in sections_of(kind):
        declared.of(site)  # validates that section of `own`
    return site


def notebook_problems(mode: object, active_checks: object, accepted: frozenset[str]) -> list[Problem]:
    """Return a problem for each invalid value, and for each parameter of the notebook that is not `accepted`."""
    problems = []
    if mode not in list(Mode):
        problems.append(Problem(NOTEBOOK, 0, "mode", f"{mode!r} is not a mode", f"use one of {', '.join(Mode)}"))
    problems += _validate_boolean("active_checks", active_checks)
    if not is_interactive():
        held_back = sorted(namespace.list_declared().intersection(OPTIONS) - accepted)
        problems += unknown(injected_names(), accepted.union(held_back), NOTEBOOK)
        for name in filter(namespace.read_all().get, held_back):
            problems.append(Problem(NOTEBOOK, 0, name, "is set, but the run does not get it", _suggest_passing(name)))
        if mode == Mode.APPLY:  # a cell may read in another mode, but must change nothing in a plan
            problems += compare_with_given("mode", mode)
    return problems


def compare_with_given(name: str, passed: object) -> list[Problem]:
    """Return a problem if a cell has passed on another value than papermill or the rollout has given the notebook."""
    given = namespace.read_injected().get(name, passed)
    if given == passed:
        return []
    message = f"the notebook was started with {given!r}, but its cell opens the run with {str(passed)!r}"
    return [Problem(NOTEBOOK, 0, name, message, _suggest_passing(name))]


def _suggest_passing(name: str) -> str:
    return f"pass the parameter on: open(…, {name}={name})"


def option_problems(options: Mapping[str, object], mode: object) -> list[Problem]:
    """Return a problem for each invalid value among the `OPTIONS` that were given."""
    problems = _validate_boolean("approve_all", options.get("approve_all", False))
    reason, plan, approve = (options.get(name, "") for name in ("reason", "plan", "approve"))
    if not _is_text(reason):
        hint = "put it in quotes; with papermill, pass it with -r instead of -p"
        problems.append(Problem(NOTEBOOK, 0, "reason", f"expected text, got {type(reason).__name__}", hint))
    if not isinstance(approve, str | list | tuple):
        hint = "name the gates, with commas between them; a plan lists them"
        problems.append(Problem(NOTEBOOK, 0, "approve", f"expected the names of gates, got {approve!r}", hint))
    if not isinstance(plan, str | Path) or (plan and not str(plan).strip()):
        hint = "give its directory, or `last`"
        problems.append(Problem(NOTEBOOK, 0, "plan", f"expected the record of a plan, got {plan!r}", hint))
    elif plan and mode != Mode.APPLY:
        problems.append(Problem(NOTEBOOK, 0, "plan", "needs mode apply", "set mode to apply, or leave plan empty"))
    return problems


def _validate_boolean(name: str, value: object) -> list[Problem]:
    if isinstance(value, bool):
        return []
    hint = "use True or False, with the capital letter and without quotes"
    return [Problem(NOTEBOOK, 0, name, f"expected true or false, got {value!r}", hint)]


def reason_text(reason: object) -> str:
    """Return a reason as it is recorded; empty if there is none."""
    if not _is_text(reason):
        return ""
    return str(reason).strip()


def _is_text(value: object) -> bool:
    """Return whether a value is text or a number: papermill reads `-p reason 4711` as a number."""
    return isinstance(value, str | int | float) and not isinstance(value, bool)


def injected_names() -> list[str]:
    """Return the names of plain values in the namespace of the notebook.

    When a chapter is opened, the cells before it have only bound its parameters and imports. Any other plain value was
    injected by papermill, which only warns about parameters that a notebook does not have.
    """
    values = namespace.select_plain(namespace.read_all())
    # For `open`, None is the same as leaving these out. A YAML key without a value gives it.
    return [name for name, value in values.items() if value is not None or name not in OPTIONS]
