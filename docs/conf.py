"""Settings of the documentation site; `make docs` builds it.

The source directory is the top of the repository, so that every page has the same address here and on a code host, and
relative links work in both. The README is the start page, and the index in docs/README.md becomes the sidebar.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sphinx.application import Sphinx

project = "runbook"
author = copyright = "the authors of runbook"
html_show_copyright = False

extensions = ["myst_nb"]
root_doc = "README"
include_patterns = [
    "docs/**",
    "notebooks/**",
    "*.md",
    "parameters/README.md",
    "outputs/README.md",
    "outputs/example/README.md",
    "outputs/example/*/*.ipynb",
    "benchmarks/README.md",
    "benchmarks/results/*",
]
exclude_patterns = [
    *(".*", "build", "outputs/[0-9]*", "outputs/fleet", "outputs/sites", "*.egg-info", "runbook", "rehearsal", "tests"),
    *("notebooks/zh/*.md", "notebooks/zh/operations/*.md"),  # the texts of the notebooks beside them
]

myst_heading_anchors = 4
nb_execution_mode = "off"  # a chapter needs a cluster

html_theme = "furo"
html_title = "runbook"
html_additional_pages = {"index": "start.html"}
html_show_sourcelink = html_copy_source = False
html_show_search_summary = False  # it fetches pages, which browsers refuse for file://
html_static_path = ["static"]
html_css_files = ["site.css"]
templates_path = ["templates"]

FURTHER_GROUPS = {
    "chapters, with output": ["outputs/example/README", "outputs/example/*/*"],
    "chapters": ["notebooks/[0-9]*"],
    "operations": ["notebooks/operations/*", "notebooks/fleet"],
    "benchmark results": ["benchmarks/results/*"],
    "中文": ["README.zh", "notebooks/zh/*", "notebooks/zh/operations/*"],
}


def groups() -> dict[str, list[str]]:
    """Return the pages that the index lists below each heading. Their paths begin at the top."""
    index = Path(__file__).with_name("README.md").read_text(encoding="utf-8")
    pages = {"manual": ["docs/README.md"]}
    for section in index.split("\n## ")[1:]:
        caption, _, entries = section.partition("\n")
        links = re.findall(r"(?m)^- \[.+?\]\((.+?)\)", entries)
        pages[caption] = [posixpath.normpath(f"docs/{link}") for link in links]
    return pages


def add_sidebar(_app: Sphinx, name: str, source: list[str]) -> None:
    """Append a hidden table of contents for each group to the start page."""
    if name != root_doc:
        return
    for caption, pages in (groups() | FURTHER_GROUPS).items():
        lines = ["", "```{toctree}", ":hidden:", ":glob:", f":caption: {caption}", "", *pages, "```", ""]
        source[0] += "\n".join(lines)


def setup(app: Sphinx) -> None:
    app.connect("source-read", add_sidebar)
