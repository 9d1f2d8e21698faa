"""Settings of the documentation site; `make docs` builds it.

The source directory is the top of the repository, so that every page has the same address here and on a code host, and
relative links work in both.
"""

project = "runbook"
author = copyright = "the authors of runbook"
html_show_copyright = False

extensions = ["myst_nb"]
root_doc = "docs/index"
include_patterns = [
    "docs/**",
    "notebooks/**",
    "*.md",
    "parameters/README.md",
    "outputs/README.md",
    "benchmarks/README.md",
    "benchmarks/results/*",
]
exclude_patterns = [
    *(".*", "build", "outputs/*/*", "*.egg-info", "runbook", "rehearsal", "tests"),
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
