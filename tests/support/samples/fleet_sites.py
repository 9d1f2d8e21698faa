"""A working directory with sites that have no hosts, and one chapter that obeys files (notebooks/ordered_site.py)."""

from pathlib import Path

import nbformat
from nbformat.v4 import new_code_cell, new_notebook

PARAMETERS = """\
name: {name}
hosts:
  - {{name: node1, address: 127.0.1.{number}, roles: [docker]}}
"""
CELLS = (
    "import ordered_site\n\nchapter = ordered_site.Chapter.open(site_file, mode, approve_all=approve_all)",
    *("chapter.count()", "chapter.obey()", "chapter.end()", "chapter.finish()"),
)


def working_directory(directory: Path, **sites: str) -> Path:
    """Write the notebook, and `sites/NAME.yml` for each site with its further lines. Return `directory`."""
    (directory / "sites").mkdir(parents=True)
    (directory / "notebooks").mkdir()
    (directory / "outputs").mkdir()
    for number, (name, more) in enumerate(sites.items(), 1):
        (directory / "sites" / f"{name}.yml").write_text(PARAMETERS.format(name=name, number=number) + more)
    parameters = new_code_cell('site_file = ""\nmode = "plan"\napprove_all = False', metadata={"tags": ["parameters"]})
    kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
    notebook = new_notebook(cells=[parameters, *map(new_code_cell, CELLS)], metadata=kernel)
    nbformat.write(notebook, directory / "notebooks" / "00_ordered.ipynb")
    return directory


def applied(directory: Path) -> dict[str, int]:
    """Return how often each site was applied in a working directory."""
    return {path.stem: len(path.read_text().splitlines()) for path in (directory / "sites").glob("*.applied")}
