"""Plan a gated change again after every wait, such as for an approval, so that it never acts on an old plan.

`Waves` keeps the same rule for steps on many hosts at once.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext

from runbook.errors import StepFailed

ROUNDS = 5
"""How often a change is planned again before its plan counts as unsteady."""


@contextmanager
def cleared[Plan](
    plan: Callable[[str], Plan],
    delays: Mapping[str, Callable[[Plan], bool]],
    subject: Callable[[], str],
    *,
    rounds: int = ROUNDS,
    before: Callable[[], None] = lambda: None,
    exclusive: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> Iterator[Plan]:
    """Yield the first plan that nothing has delayed, and which is therefore current.

    plan: makes a plan. It gets the name of the delay that outdated the last one; at first an empty text.
    delays: what a plan must pass, in order and by name, such as preconditions, gates and a copy of the old state. Each
        returns whether the plan must be made again, and raises to refuse it.
    before: begins each round, outside `exclusive`. It is for waits during which no lock may be held.
    exclusive: returns a context manager, such as a lock, that is held from the plan to the end of the `with` block.

    Raises StepFailed about `subject` if each of the `rounds` plans was delayed.
    """
    delay = ""
    for _ in range(rounds):
        before()
        with exclusive():
            current = plan(delay)
            delay = next((name for name, has_delayed in delays.items() if has_delayed(current)), "")
            if not delay:
                yield current
                return
    raise unsteady(subject())


def unsteady(subject: str) -> StepFailed:
    """Return the error for a change whose plan or preconditions differed in each of `ROUNDS` rounds."""
    return StepFailed(
        f"{subject}: the state changed {ROUNDS} times between the plan and the change; the change was not made",
        "wait until the cluster is steady, for instance until no task is restarting, then repeat this command",
    )
