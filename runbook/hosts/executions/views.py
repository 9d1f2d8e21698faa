"""Executions for people: each script once, with the hosts that gave the same answer, as HTML and as lines."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from markupsafe import Markup, escape

from runbook._util.html_text import html
from runbook._util.stdio import VISIBLE
from runbook._util.wording import first, plural
from runbook.hosts.executions.execution import Execution, ExecutionStage, Language
from runbook.views.marks import LITERAL

HOSTS = 12
"""Maximum number of hosts that are named in a line."""
MOST = 200
"""Maximum number of scripts in one list of HTML. The restore of a registry sends thousands of requests."""


@dataclass
class SharedScript:
    """One script or request of a step. `answers` has the hosts by verdict and output."""

    execution: Execution
    answers: dict[tuple[str, str], list[str]] = field(default_factory=dict)

    @property
    def verdicts(self) -> str:
        """How it has ended, and where: `exit status 0 on node1, node2`."""
        hosts: dict[str, list[str]] = {}
        for (verdict, _), names in self.answers.items():
            hosts.setdefault(verdict, []).extend(names)
        return "; ".join(f"{verdict} on {first(sorted(set(names)), HOSTS)}" for verdict, names in hosts.items())

    @property
    def has_more_lines(self) -> bool:
        """Whether the text is more than its main lines."""
        return self.execution.text.strip().splitlines() != self.execution.main_lines

    def outputs(self) -> Iterator[tuple[str, str]]:
        """Yield a heading and the text for each different output of a script that has run."""
        for (verdict, output), hosts in self.answers.items():
            names = first(sorted(set(hosts)), HOSTS)
            if output:
                yield f"output on {names} ({verdict}):", output
            elif self.execution.language is Language.SCRIPT and verdict not in tuple(ExecutionStage):
                yield f"no output on {names} ({verdict})", ""


def shared(executions: Iterable[Execution]) -> list[SharedScript]:
    """Return the different scripts and requests, in the order in which they were first sent."""
    scripts: dict[tuple[str, str], SharedScript] = {}
    for execution in executions:
        script = scripts.setdefault((execution.step, execution.key), SharedScript(execution))
        script.answers.setdefault((execution.verdict, execution.output), []).append(execution.host)
    return list(scripts.values())


def lines(executions: Iterable[Execution], *, whole: bool, with_steps: bool = False) -> Iterator[str]:
    """Yield how each script has ended, and its main lines after `$`. `whole` adds its outputs and its text."""
    for script in shared(executions):
        execution, main = script.execution, script.execution.main_lines
        step = f"{execution.step}: " if with_steps and execution.step else ""
        yield f"{step}{script.verdicts}"
        yield from (f"$ {line}" for line in main)
        if not whole:
            continue
        for heading, output in script.outputs():
            yield heading
            yield from (f"  {line}" for line in output.splitlines())
        if script.has_more_lines:
            yield f"the whole {execution.language}:"
            yield from (f"│ {line}" for line in execution.text.splitlines())


def folded(executions: Iterable[Execution], *, with_steps: bool = False) -> Markup:
    """Return each script as its main lines, which open to show the outputs and the whole text."""
    scripts = shared(executions)
    folds = [_render_script_fold(script, with_steps) for script in scripts[:MOST]]
    if len(scripts) > MOST:
        more = len(scripts) - MOST
        folds.append(html(t"<p>and {more:,} more, which <code>runbook record show --scripts</code> lists</p>"))
    return Markup(Markup().join(folds).translate(VISIBLE))


def for_notebook(executions: Sequence[Execution]) -> Markup:
    """Return one fold with all executions of a cell; nothing if there are none."""
    scripts = shared(executions)
    if not scripts:
        return Markup()
    counts = Counter(script.execution.language for script in scripts)
    heading = "Exactly what would run" if executions[0].stage is ExecutionStage.PLANNED else "Exactly what ran"
    numbers = ", ".join(plural(count, language) for language, count in counts.items())
    return html(
        t'<div class="runbook-ran {LITERAL}"><details><summary>{heading}: {numbers}</summary>'
        t'<div style="margin-left:1em">{folded(executions, with_steps=True)}</div></details></div>'
    )


def _render_script_fold(script: SharedScript, with_steps: bool) -> Markup:
    """Return a `<details>` element: a script's results and main lines, opening to its outputs and full text."""
    execution, main = script.execution, script.execution.main_lines
    step = f"{execution.step}: " if with_steps and execution.step else ""
    commands = [html(t"<br><code>{line}</code>") for line in main]
    body = []
    for heading, output in script.outputs():
        body.append(html(t'<p style="margin:.2em 1em">{heading}</p>'))
        if output:
            body.append(_render_block(output))
    if script.has_more_lines:
        text = Markup("\n").join(_highlight_main_line(line, main) for line in execution.text.splitlines())
        body.append(html(t'<p style="margin:.2em 1em">the whole {execution.language}:</p>{_render_block(text)}'))
    return html(t"<details><summary>{step}<small>{script.verdicts}</small>{commands}</summary>{body}</details>")


def _render_block(text: str) -> Markup:
    return html(t'<pre style="margin:.2em 1em;white-space:pre-wrap;overflow-wrap:anywhere">{text}</pre>')


def _highlight_main_line(line: str, main: Sequence[str]) -> Markup:
    return html(t"<mark>{line}</mark>") if line.strip() in main else escape(line)
