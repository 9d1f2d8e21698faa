"""Write the Chinese notebooks, and find translations of text that has changed (`make translations`).

The code of a notebook in `notebooks/zh/` comes from the English notebook, its prose from the *catalogue* beside it, a
Markdown file with an entry for each text cell:

    <!-- id-of-the-cell
    The English text that was translated.
    -->

    The translation.

If the English text changes, it replaces the text in the comment, and the entry is marked: `<!-- id-of-the-cell
outdated`. A translator removes the mark. `README.zh.md` is a catalogue as well, with an entry for each section of
`README.md`.
"""

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import nbformat
from nbformat import NotebookNode

ROOT = Path(__file__).parents[1]
NOTEBOOKS = ROOT / "notebooks"
CHINESE = NOTEBOOKS / "zh"
README, README_ZH = ROOT / "README.md", ROOT / "README.zh.md"
ENTRY = re.compile(r"^<!-- ([\w-]+)( outdated)?\n(.*?)\n-->\n(.*?)(?=^<!-- |\Z)", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Entry:
    """The translation of one text; `english` is the text that was translated."""

    english: str
    text: str
    outdated: bool = False


def read(path: Path) -> dict[str, Entry]:
    """Return the entries of a catalogue by the ids of their texts; none if it does not exist."""
    content = path.read_text(encoding="utf-8") if path.exists() else ""
    return {name: Entry(english, text.strip(), bool(mark)) for name, mark, english, text in ENTRY.findall(content)}


def write(path: Path, entries: Mapping[str, Entry]) -> None:
    """Write a catalogue."""
    parts = (
        f"<!-- {name}{' outdated' if entry.outdated else ''}\n{entry.english}\n-->\n\n{entry.text}\n"
        for name, entry in entries.items()
    )
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(parts), encoding="utf-8")


def update(entries: Mapping[str, Entry], texts: Mapping[str, str]) -> dict[str, Entry]:
    """Return the entries for the English `texts`, in their order. Entries whose text changed or is new are outdated."""
    updated = {}
    for name, english in texts.items():
        entry = entries.get(name, Entry("", english))
        updated[name] = entry if entry.english == english else replace(entry, english=english, outdated=True)
    return updated


def notebooks() -> Iterator[tuple[Path, Path]]:
    """Yield each English notebook and its catalogue."""
    for path in sorted([*NOTEBOOKS.glob("*.ipynb"), *NOTEBOOKS.glob("operations/*.ipynb")]):
        yield path, CHINESE / path.relative_to(NOTEBOOKS).with_suffix(".md")


def prose(notebook: NotebookNode) -> dict[str, str]:
    """Return the text cells of a notebook by their ids."""
    return {cell.id: cell.source for cell in notebook.cells if cell.cell_type == "markdown"}


def translated(notebook: NotebookNode, entries: Mapping[str, Entry]) -> NotebookNode:
    """Return the notebook with translated text cells. All else stays the same."""
    result = nbformat.from_dict(notebook)
    for cell in result.cells:
        if cell.cell_type == "markdown":
            cell.source = entries[cell.id].text
    return result


def sections(readme: str) -> dict[str, str]:
    """Return the sections of a Markdown text by the words of their headings; the text before the first is `top`."""
    parts = re.split(r"^(?=## )", readme.strip(), flags=re.MULTILINE)
    headings = (re.sub(r"\W+", "-", part.partition("\n")[0].lower()).strip("-") for part in parts[1:])
    return dict(zip(["top", *headings], (part.strip() for part in parts), strict=True))


def main() -> int:
    """Update all catalogues and write the notebooks. Return 1 if a translation is outdated."""
    catalogues = {README_ZH: update(read(README_ZH), sections(README.read_text(encoding="utf-8")))}
    for path, catalogue in notebooks():
        notebook = nbformat.read(path, as_version=4)
        catalogues[catalogue] = update(read(catalogue), prose(notebook))
        catalogue.parent.mkdir(parents=True, exist_ok=True)
        nbformat.write(translated(notebook, catalogues[catalogue]), catalogue.with_suffix(".ipynb"))
    outdated = []
    for path, entries in catalogues.items():
        write(path, entries)
        outdated += [f"{path.relative_to(ROOT)}: {name}" for name, entry in entries.items() if entry.outdated]
    for line in outdated:
        print(f"{line}: outdated; update the translation, then remove the word `outdated`", file=sys.stderr)
    return 1 if outdated else 0


if __name__ == "__main__":
    sys.exit(main())
