"""The links and command lines of the manual lead somewhere."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from docs import conf, reference
from runbook.run.workspace import layout

ROOT = Path(__file__).parents[3]
PAGES = [
    *ROOT.glob("*.md"),
    *(ROOT / name / "README.md" for name in ("parameters", "outputs", "benchmarks")),
    *(ROOT / "docs").rglob("*.md"),
]
CODE = re.compile(r"(?ms)^ *```.*?^ *```")


def broken_links(page: Path) -> Iterator[str]:
    """Yield the relative links of a page whose file or heading does not exist."""
    for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", CODE.sub("", page.read_text("utf-8"))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            yield f"{page}: {link}"


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"(?m)^#+ (.*)", CODE.sub("", page.read_text("utf-8")))
    return {reference.anchor(heading.replace(" ", "-")) for heading in headings}


def command_lines(page: Path) -> list[str]:
    """Return the calls of `runbook` in the shell blocks of a page, and in its text."""
    text = page.read_text("utf-8")
    scripts = "".join(re.findall(r"(?ms)^ *```sh\n(.*?)^ *```", text)).replace("\\\n", " ")
    calls = re.findall(r"(?m)^ *(runbook [^#'\n]*)", scripts) + re.findall(r"`(runbook\s[^`]*)`", CODE.sub("", text))
    return [" ".join(call.split()) for call in calls]


def test_links_lead_to_a_file_and_a_heading() -> None:
    assert [link for page in PAGES for link in broken_links(page)] == []


def test_the_index_lists_every_page() -> None:
    """The sidebar of the site is made from that list."""
    listed = {ROOT / page for pages in conf.groups().values() for page in pages}
    assert set(PAGES) - listed == {ROOT / "README.md", ROOT / "README.zh.md"}


def test_the_pages_that_messages_name_exist() -> None:
    sources = [
        *(ROOT / "runbook").rglob("*.py"),
        *(ROOT / "notebooks").rglob("*.ipynb"),
        ROOT / "parameters/production.yml",
    ]
    texts = "".join(source.read_text("utf-8") for source in sources)
    named = set(re.findall(r"docs/(?:how-to|reference)/[a-z-]+\.md", texts))
    assert [page for page in named if not (ROOT / page).is_file()] == []


def test_every_table_follows_a_blank_line() -> None:
    """Otherwise it is rendered as a part of the list before it."""
    joined = re.compile(r"(?m)^ *[^|\s].*\n *\|.*")
    assert [match for page in PAGES for match in joined.findall(CODE.sub("", page.read_text("utf-8")))] == []


def test_a_working_directory_has_no_link_to_the_manual(tmp_path: Path) -> None:
    layout.upgrade(tmp_path)
    assert [link for page in tmp_path.rglob("*.md") for link in broken_links(page)] == []
    assert "(`docs/how-to/own-hosts.md` in the repository)" in (tmp_path / "parameters/README.md").read_text("utf-8")


def test_command_lines_name_commands_and_options_that_exist() -> None:
    options = {
        context.command_path: {
            name for option in context.command.get_params(context) for name in (*option.opts, *option.secondary_opts)
        }
        for context in reference.commands()
    }
    short = re.compile(r"^runbook backup (?=SITE|\S+\.yml)")
    lines = [short.sub("runbook backup make ", line) for page in PAGES for line in command_lines(page)]
    assert len(lines) > 100
    unknown = []
    for line in lines:
        path = max((path for path in options if f"{line} ".startswith(f"{path} ")), key=len)
        if path == "runbook" and re.match("runbook [a-z]", line):
            unknown.append(line)
        unknown += [
            f"{line}: {name}" for name in re.findall(r"(?<=[ \[])--?[a-z][a-z-]*", line) if name not in options[path]
        ]
    assert unknown == []


def test_the_modules_that_contributors_are_sent_to_exist() -> None:
    pages = [ROOT / "docs/architecture.md", *(ROOT / "docs/development").glob("*.md")]
    named = {path for page in pages for path in re.findall(r"`([a-z0-9_/]+\.py)`", page.read_text("utf-8"))}
    modules = [str(path) for top in ("runbook", "rehearsal", "tests", "docs") for path in (ROOT / top).rglob("*.py")]
    assert len(named) > 50
    assert [path for path in sorted(named) if not any(module.endswith(f"/{path}") for module in modules)] == []


def defined_names(module: Path) -> set[str]:
    """Return the functions and classes of a module, and its methods as `Class.method`. An alias does not count."""
    names = set()
    for node in ast.parse(module.read_text("utf-8")).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            names.add(node.name)
        if isinstance(node, ast.ClassDef):
            names |= {f"{node.name}.{member.name}" for member in node.body if isinstance(member, ast.FunctionDef)}
    return names


def test_the_path_of_one_apply_names_functions_that_their_files_define() -> None:
    stages = re.findall(r"(?m)^\| \d+\. .* \| (.*) \|$", (ROOT / "docs/architecture.md").read_text("utf-8"))
    assert len(stages) > 10
    for place in "; ".join(stages).split("; "):
        name, path = re.findall(r"`(.+?)`", place)
        assert name in defined_names(ROOT / "runbook" / path), place
