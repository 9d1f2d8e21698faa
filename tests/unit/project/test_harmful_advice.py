"""No guard protects what an operator does by hand, so advice that can do harm names the harm or the precaution."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

import runbook
from runbook.services.common import precautions

PACKAGE = Path(runbook.__file__).parent
DOCS = PACKAGE.parent / "docs"
PAGES = (
    DOCS / "troubleshooting.md",
    *sorted(DOCS.glob("how-to/*.md")),
    DOCS / "reference/chapters.md",
)
NEVER = r"(?!)"

RULES = {
    "journald": (r"(?<!not )restart (systemd-)?journald", NEVER),
    "firewall": (r"iptables (-t \w+ )?-F|--(complete-)?reload|(restart|stop|reload) (firewalld|iptables)", "drain"),
    "Docker": (r"(systemctl (restart|stop)|[,;:] (then |and |or )?restart|firewalld restart) docker\b", "drain|gate"),
    "quorum": (
        r"\(zkServer.sh stop\)|systemctl (stop|restart) (\{MASTER\}|mesos-master|zookeeper)\b|stop \{MASTER\}"
        r"|restart (this member|the member|the daemon|any master)|all (members|masters),? and restart them",
        r"quorum|lose|section 1\.2",
    ),
    "volumes": (r"docker (system|volume|container) prune|docker rm -\w*v|rm -rf? /var/lib/(docker|mysql)", NEVER),
    "exited containers": (r"remove exited containers", NEVER),
    "container": (r": docker rm -f", "inside|images"),
    "data directory": (r"empty the directory", NEVER),
    "znodes": (r"\brmr\b|\bdeleteall\b|(?<!not )(delete|remove) (the|unused) znodes", NEVER),
    "app": (r"[,;] (or )?delete the app", "ends its tasks|only copy|start empty|web UI"),
    "package": (r"yum (remove|erase|reinstall)", "drain|one host at a time|answer no"),
}
"""By subject: advice, and what the same text must say if it gives that advice."""

HARMFUL = {
    "journald": "set RateLimitBurst=10000 in /etc/systemd/journald.conf, then systemctl restart systemd-journald",
    "firewall": "open the port, then firewall-cmd --reload",
    "Docker": "open the ports in firewalld, and restart Docker after a reload",
    "quorum": "or, to give it up, restart this member by hand",
    "volumes": "free space with docker system prune",
    "exited containers": "remove exited containers and unused images",
    "container": "or, to give them up: docker rm -f {name}",
    "data directory": "look at the files; empty the directory, or choose another mysql.volume",
    "znodes": "delete unused znodes; members load them all at startup",
    "app": "keep these fields in the definition; or delete the app, then create it",
    "package": "remove it first: yum remove docker-selinux",
}


def texts_of(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the strings of a module with their lines, without docstrings. Precautions are filled in."""
    match node:
        case ast.Expr(ast.Constant()):
            return
        case ast.Call(ast.Name("KnownCause")):  # its command is always shown with its hint
            parts = [text for child in ast.iter_child_nodes(node) for _, text in texts_of(child)]
            yield node.lineno, "; ".join(parts)
        case ast.Constant(str(text)):
            yield node.lineno, text
        case ast.JoinedStr(parts) | ast.TemplateStr(parts):
            yield node.lineno, "".join(map(part_of, parts))
        case _:
            for child in ast.iter_child_nodes(node):
                yield from texts_of(child)


def part_of(node: ast.expr) -> str:
    if isinstance(node, ast.FormattedValue | ast.Interpolation):
        name = ast.unparse(node.value)
        return getattr(precautions, name, f"{{{name}}}")
    return str(ast.literal_eval(node))


@cache
def all_texts() -> list[tuple[str, str]]:
    """Return the place and the text of each message of the package, and of each line of the guides."""
    texts = []
    for path in sorted(PACKAGE.rglob("*.py")):
        for line, text in texts_of(ast.parse(path.read_text(encoding="utf-8"))):
            if "\n" not in text:  # the others are scripts
                texts.append((f"{path.relative_to(PACKAGE)}:{line}", text))
    for page in PAGES:
        lines = page.read_text(encoding="utf-8").splitlines()
        texts += [(f"{page.name}:{number}", line) for number, line in enumerate(lines, 1)]
    return texts


def is_harmful(subject: str, text: str) -> bool:
    advice, precaution = RULES[subject]
    return bool(re.search(advice, text, re.IGNORECASE)) and not re.search(precaution, text, re.IGNORECASE)


@pytest.mark.parametrize("subject", RULES)
def test_advice_names_its_harm_or_precaution(subject: str) -> None:
    assert is_harmful(subject, HARMFUL[subject])
    assert [f"{place}: {text}" for place, text in all_texts() if is_harmful(subject, text)] == []
