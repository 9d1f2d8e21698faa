"""Print the mutants that the quick tests do not catch, and the score."""

import argparse
import hashlib
import json
import random
import tempfile
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.mutation import trials
from tests.mutation.mutants import Mutant, mutants_of
from tests.mutation.subject import AREAS, ARITHMETIC, TESTS
from tests.support.paths import CHECKOUT

KEPT = CHECKOUT / "build/mutation"
EQUIVALENT = Path(__file__).with_name("equivalent.txt")
SUBJECT = [entry for entries in AREAS.values() for entry in entries]
PATHS = sorted({f"runbook/{entry.split()[0]}" for entry in SUBJECT})


@dataclass
class Judge:
    """A plugin that replaces pytest's loop: it runs the collected tests against each mutant.

    `catchers` has the tests that have caught a mutant of a function, the latest first.
    """

    mutants: list[Mutant]
    seconds: float
    verdicts: Counter[str] = field(default_factory=Counter)
    items: dict[str, pytest.Item] = field(default_factory=dict)
    measured: dict[str, dict] = field(default_factory=dict)
    catchers: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    sound: set[str] = field(default_factory=set)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("a test could not be collected")
        self.items = {item.nodeid: item for item in session.items}
        for file in dict.fromkeys(item.path for item in session.items):
            self.measured |= self._measured(file)
        equivalent = EQUIVALENT.read_text().splitlines()  # its comments match no name
        for mutant in self.mutants:
            verdict = self._verdict(mutant)
            if mutant.name in equivalent and verdict == "survived":
                verdict = "equivalent"
            self.verdicts[verdict] += 1
            if verdict != "caught":
                print(f"{verdict}, line {mutant.lines[0]}: {mutant.name}", flush=True)
        return True

    def _measured(self, file: Path) -> dict[str, dict]:
        """Return the coverage of a file's tests. It is kept until that file or the subject changes."""
        items = [item for item in self.items.values() if item.path == file]
        contents = [file.read_bytes(), *((CHECKOUT / path).read_bytes() for path in PATHS)]
        kept = KEPT / f"{file.stem}-{hashlib.sha256(b''.join(contents)).hexdigest()[:16]}.json"
        if not kept.exists():
            print(f"measuring {file.relative_to(CHECKOUT)}", flush=True)
            kept.write_text(json.dumps(trials.measure(items, PATHS)))
        return {name: test for name, test in json.loads(kept.read_text()).items() if name in self.items}

    def _tests_for(self, mutant: Mutant) -> list[tuple[pytest.Item, float]]:
        """Return the tests that run the mutated statement and fit into the time: earlier catchers, then the fastest."""
        seconds = {
            name: test["seconds"]
            for name, test in self.measured.items()
            if any(line in mutant.lines for line in test["lines"].get(mutant.path, ()))
        }
        catchers = [name for name in self.catchers[f"{mutant.path} {mutant.function}"] if name in seconds]
        tests, total = [], 0.0
        for name in dict.fromkeys([*catchers, *sorted(seconds, key=seconds.get)]):
            if total < self.seconds:
                tests.append((self.items[name], seconds[name]))
                total += seconds[name]
        return tests

    def _verdict(self, mutant: Mutant) -> str:
        tests = self._tests_for(mutant)
        while failure := trials.first_failure(tests, mutant):
            name, hangs = failure
            position = [item.nodeid for item, _ in tests].index(name)
            if hangs and trials.first_failure([tests[position]], mutant) is None:  # the machine was busy
                del tests[: position + 1]
                continue
            if name in self.sound or trials.first_failure([tests[position]], None) is None:
                self.sound.add(name)
                self.catchers[f"{mutant.path} {mutant.function}"].insert(0, name)
                return "timed out" if hangs else "caught"
            print(f"ignored, because it also fails without a mutant: {name}", flush=True)
            del tests[position], self.measured[name]
        return "survived"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("--area", choices=["all", "arithmetic", *AREAS], default="all")
    parser.add_argument("--sample", type=int, default=0, help="the number of mutants to draw; 0 takes all")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--match", default="", help="take only the mutants that have this text in their name")
    parser.add_argument("--seconds", type=float, default=20, help="start no further test for a mutant after this time")
    options = parser.parse_args()

    mutants = mutants_of({**AREAS, "all": SUBJECT, "arithmetic": ARITHMETIC}[options.area])
    mutants = [mutant for mutant in mutants if options.match in mutant.name]
    if not mutants or options.sample < 0:
        parser.error("no mutant is selected")
    drawn = mutants
    if 0 < options.sample < len(mutants):
        drawn = [mutants[n] for n in sorted(random.Random(options.seed).sample(range(len(mutants)), options.sample))]
    print(f"{options.area}: {len(drawn)} of {len(mutants)} mutants, seed {options.seed}", flush=True)

    KEPT.mkdir(parents=True, exist_ok=True)
    judge = Judge(drawn, options.seconds)
    files = [str(file) for pattern in TESTS for file in sorted(CHECKOUT.glob(pattern))]
    with tempfile.TemporaryDirectory(prefix="mutation-") as directory:
        arguments = ["-qq", "--tb=line", "--timeout=0", f"--basetemp={directory}/tests", "-p", "no:cacheprovider"]
        arguments += ["-W", "ignore:This process:DeprecationWarning"]  # a fork beside the idle threads of numpy
        status = pytest.main([*arguments, "-m", "not integration and not long and not lock", *files], [judge])
    if judge.verdicts.total() < len(drawn):
        return status or 1
    caught = judge.verdicts["caught"] + judge.verdicts["timed out"]
    print(", ".join(f"{count} {verdict}" for verdict, count in judge.verdicts.most_common()))
    print(f"score: {caught} of {len(drawn)} ({caught / len(drawn):.0%}); equivalent mutants count as not caught")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
