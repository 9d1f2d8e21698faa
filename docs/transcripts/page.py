"""A page of the manual: its blocks of code, and the places for what they print.

Such a place is a block of text below the comment `<!-- output -->`. It belongs to the last block of sh above it.
With `<!-- output: PATTERN -->` it gets only the lines that match the regular expression, and `…` for the others.
"""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

GAP = "…"
_CODE = re.compile(r"(?ms)^ *```(?P<language>\w+)\n(?P<code>.*?)^ *```$")
_PLACE = re.compile(r"(?ms)^(?P<indent> *)<!-- output(?:: (?P<pattern>[^\n]+))? -->\n *```text\n(?P<text>.*?)^ *```$")


def excerpt(output: str, pattern: str | None) -> str:
    """Return the lines that match, with one `GAP` for each run of other lines. Raises ValueError if none matches."""
    lines: list[str] = []
    for line in map(str.rstrip, output.strip("\n").splitlines()):
        if pattern is None or re.search(pattern, line):
            lines.append(line)
        elif line and lines[-1:] != [GAP]:
            lines.append(GAP)
    if not set(lines) - {GAP, ""}:
        raise ValueError(f"no line matches {pattern!r}:\n{output}")
    return "".join(f"{line}\n" for line in lines)


@dataclass(frozen=True)
class Page:
    """A Markdown file. A block is named by a text that it contains; of several such blocks, the first is meant."""

    path: Path

    def code(self, containing: str) -> str:
        """Return the content of a block. Raises LookupError."""
        return textwrap.dedent(self._block(containing)["code"])

    def show(self, containing: str, output: str) -> None:
        """Write the output of a block into each of its places. Raises LookupError and ValueError."""
        block = self._block(containing)
        text = block.string
        following = (other.start() for other in _CODE.finditer(text, block.end()) if other["language"] == "sh")
        for place in reversed([*_PLACE.finditer(text, block.end(), next(following, len(text)))]):
            shown = textwrap.indent(excerpt(output, place["pattern"]), place["indent"])
            text = text[: place.start("text")] + shown + text[place.end("text") :]
        self.path.write_text(text, encoding="utf-8")

    def _block(self, containing: str) -> re.Match[str]:
        for block in _CODE.finditer(self.path.read_text(encoding="utf-8")):
            if block["language"] != "text" and containing in block["code"]:
                return block
        raise LookupError(f"{self.path} has no block with {containing!r}")
