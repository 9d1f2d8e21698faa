"""One scene, from its provocation to its undo."""

import os
import shutil
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from rehearsal import Lab
from rehearsal.waiting import until
from runbook.site import Site
from tests.lab.failures.desk import Desk
from tests.lab.failures.reading import Command, RunAll, RunLastCell, Step, find_steps
from tests.lab.failures.scene import Notebook, Scene
from tests.lab.troubles.terminal import Screen
from tests.support.lab.asking import wait_for
from tests.support.lab.chapters import is_settled

HOPS = 3
"""How often a printed command may lead to another one, as `status` does to a repair, or a plan to its apply."""
SETTLING = 30
"""Seconds in which a repair must take effect."""


@dataclass
class Result:
    """What has become of a scene. `followed` has each action with its exit status, `faults` all that went wrong."""

    status: int | None = None
    followed: list[str] = field(default_factory=list)
    worked: bool = False
    faults: list[str] = field(default_factory=list)
    seconds: float = 0

    @contextmanager
    def noting_faults(self) -> Iterator[None]:
        try:
            yield
        except Exception:  # noqa: BLE001 - the undo and the other scenes must run
            self.faults.append(traceback.format_exc(-2))


def play(scene: Scene, lab: Lab, directory: Path, into: Path) -> Result:
    """Play a scene in the new `directory`. Write NAME.txt, NAME.key, NAME.log and records/NAME to `into`."""
    result, began, desk = Result(), time.monotonic(), Desk(lab, directory)
    into.mkdir(parents=True, exist_ok=True)
    (into / f"{scene.name}.txt").unlink(missing_ok=True)
    shutil.rmtree(into / "records" / scene.name, ignore_errors=True)
    try:
        with result.noting_faults(), desk:
            desk.furnish()
            scene.provoke(desk)
            run = desk.fill_in(scene.run) if isinstance(scene.run, str) else scene.run
            screen = _fail(scene, desk, run, into)
            result.status = screen.status
            assert scene.reports or screen.status not in scene.good, "the run has not failed"
            result.worked = _follow(scene, desk, run, screen, result.followed)
            assert result.worked, "the next action has not ended the trouble"
    finally:
        with result.noting_faults(), desk:
            scene.undo(desk)
            site = Site.load(lab.site_file)
            wait_for(lambda: not desk.cluster.defect() and is_settled(site))
    result.seconds = time.monotonic() - began
    (into / f"{scene.name}.log").write_text("\n".join([*desk.log, *result.faults]))
    (into / f"{scene.name}.key").write_text(_format_key(scene, result))
    return result


def _fail(scene: Scene, desk: Desk, run: str | Notebook, into: Path) -> Screen:
    """Make the failing run, and keep its output and its record."""
    began, is_stopped = time.time(), False

    def stops() -> bool:
        nonlocal is_stopped
        scene.meanwhile(desk)
        if is_stopped or not (scene.stop_when and scene.stop_when(desk)):
            return False
        is_stopped = True
        scene.after_stop(desk)
        return True

    screen = desk.run(run, approves=scene.approves, stops=stops)
    heading = f"$ {run}" if isinstance(run, str) else f"{run}{', then the stop button' * is_stopped}"
    (into / f"{scene.name}.txt").write_text(f"{heading}\n{screen.text}")
    if (journal := desk.journal) and (scene.reports or journal.stat().st_mtime >= began):
        shutil.copytree(journal.parent, into / "records" / scene.name)
    return screen


def _follow(scene: Scene, desk: Desk, run: str | Notebook, screen: Screen, followed: list[str]) -> bool:
    """Make the person's correction, follow the next action, and return whether the trouble is gone."""

    def repeat() -> bool:
        again = desk.fill_in(scene.again) if scene.again else run
        status = desk.run(again).status
        followed.append(f"repeated: {again} [{status}]")
        return status in scene.good

    scene.correct(desk)
    if not (steps := find_steps(screen.text)):
        return repeat() and (not scene.is_gone or _comes_true(scene, desk))
    for _ in range(HOPS):
        for step in steps:
            what, screen = _take(step, desk, run)
            followed.append(f"printed: {what} [{screen.status}]")
        is_done = screen.status == 0 and "To apply this plan" not in screen.text
        if is_done or (further := find_steps(screen.text)) in ([], steps):
            break
        steps = further
    if scene.is_gone:
        return _comes_true(scene, desk)
    return screen.status in (0, 3) and ((what == str(run) and screen.status in scene.good) or repeat())


def _take(step: Step, desk: Desk, run: str | Notebook) -> tuple[str, Screen]:
    """Take a printed step after the failure of `run`. Return what was done, and what that has shown."""
    match step, run:
        case Command(line, ""), _:
            return line, desk.run(line)
        case Command(line, host), _:
            return f"on {host}: {line}", desk.run_on(host, line)
        case RunLastCell(), Notebook(name):
            return "the last cell", desk.run_last_cell(name)
        case RunAll("", values), Notebook():
            run = replace(run, values={**run.values, **values})
        case RunAll(link, values), Notebook(name):
            run = Notebook(os.path.normpath(Path(name).parent / link).removesuffix(".ipynb"), values)
        case _:
            raise AssertionError(f"{step} cannot be done on a terminal")
    return str(run), desk.run(run)


def _comes_true(scene: Scene, desk: Desk) -> bool:
    with suppress(TimeoutError):
        return bool(until(lambda: scene.is_gone(desk), seconds=SETTLING, pause=0.5))
    return False


def _format_key(scene: Scene, result: Result) -> str:
    lines = [
        f"cause: {scene.cause}",
        f"state: {scene.state}",
        f"exit status: {result.status}",
        *result.followed,
        f"worked: {'yes' if result.worked else 'no'}",
        f"seconds: {result.seconds:.0f}",
        *(f"fault: {fault.strip().splitlines()[-1]}" for fault in result.faults),
    ]
    return "\n".join(lines) + "\n"
