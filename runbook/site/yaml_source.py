"""Read a file as YAML 1.2, with the line of every value.

Anything that two people or two programs could read differently is refused: duplicate keys, tags, numbers that are not
decimal, values that a comma cuts, invisible characters, and characters that only look like the punctuation of YAML.
Aliases and merge keys are expanded.
"""

import re
from pathlib import Path
from typing import Any

from runbook.site import characters, yaml_commas, yaml_errors, yaml_parser
from runbook.site.limits import DEEPEST, LARGEST_FILE, MOST_ALIASED
from runbook.site.source import Location, ParameterFile, unreadable
from runbook.site.yaml_nodes import MappingNode, ScalarNode, SequenceNode, YamlNode


def parse(text: str, path: Path, *, may_be_empty: bool = False) -> ParameterFile:
    """Return the content of a YAML mapping. `path` is the name of the file in messages.

    A key `x-…` at the top level that holds an anchor is left out, as in Docker Compose. Problems of single values are
    collected in the result. Raises ParameterError for a text that is not a YAML mapping.
    """
    root = yaml_parser.compose(text, path)
    file = ParameterFile(path, lines={(): 1})
    if root is None or root.kind == "null":
        if may_be_empty:
            return file
        hint = "write `name` and `hosts`, or create a parameter file with `runbook init` or `runbook adopt`"
        raise unreadable(path, 1, "the file is empty", hint)
    if not isinstance(root, MappingNode) or root.kind != "map":
        hint = "write `key: value` lines at the top level"
        mistyped = yaml_errors.mistyped(text, path, root.line)
        raise mistyped or unreadable(path, root.line, "the file is not a mapping", hint)
    root.value = [(key, value) for key, value in root.value if not _is_template(key, value)]
    file.data = _Builder(file, text, apps=("apps",)).value(root, ())
    return file


def parse_apps(text: str, path: Path, *, any_key: bool = False) -> tuple[ParameterFile, Any]:
    """Return the lines and problems of a YAML file with apps, and its data, of any type. Raises ParameterError."""
    root = yaml_parser.compose(text, path)
    file = ParameterFile(path, any_key=any_key)
    return file, None if root is None else _Builder(file, text, apps=()).value(root, ())


def _is_template(key: YamlNode, value: YamlNode) -> bool:
    return isinstance(key.value, str) and key.value.startswith("x-") and value.anchor is not None


# values

_TEXTS = frozenset({"str", "timestamp", "merge", "value"})
"""The YAML types whose values are kept as strings, as written in the file."""
_PROSE = "reason"
"""The key whose value only people read, so that any punctuation is right in it."""


class _Builder:
    """Builds plain data from YAML nodes, and records lines and problems in a file.

    Texts below the location `apps` may have several lines; app_fields.py checks their characters.
    """

    def __init__(self, file: ParameterFile, document: str, apps: Location) -> None:
        self._file, self._apps = file, apps
        self._document = document
        self._cut: set[YamlNode] = set()
        self._built: set[int] = set()
        self._aliased_values = self._aliased_text = 0

    def value(self, node: YamlNode, location: Location, *, in_brackets: bool = False) -> Any:
        """Return the data of a node, or None if it is refused, and record lines and problems in the file.

        Raises ParameterError if aliases exceed a limit.
        """
        self._file.lines.setdefault(location, node.line)
        self._count_aliased(node, len(location))
        kind = node.kind
        if node in self._cut:
            hint = "put the whole value in quotes; if the rest is a key, write `: ` and its value after it"
            return self._file.refuse(location, yaml_commas.CUT, hint)
        if isinstance(node, MappingNode) and kind == "map":
            return self._build_mapping(node, location)
        if isinstance(node, SequenceNode) and kind == "seq":
            for position in yaml_commas.cut_items(node, self._document):
                hint = "put the whole value in quotes; if the rest is another item, write a blank after the comma"
                self._file.lines[*location, position] = node.value[position].line
                self._file.refuse((*location, position), yaml_commas.CUT, hint)
            items = enumerate(node.value)
            return [self.value(item, (*location, place), in_brackets=node.in_brackets) for place, item in items]
        if isinstance(node, ScalarNode) and kind in _TEXTS:
            return self._build_text(node, location, in_brackets)
        if isinstance(node, ScalarNode) and kind in ("int", "float"):
            return self._file.number(node.value, location, int if kind == "int" else float)
        if isinstance(node, ScalarNode) and kind == "bool" and node.value.lower() in ("true", "false"):
            self._file.written[location] = node.value
            return node.value.lower() == "true"
        if isinstance(node, ScalarNode) and kind == "null":
            return None
        return self._file.refuse(location, "YAML tags are not supported", "remove the `!…`, or put the value in quotes")

    def _count_aliased(self, node: YamlNode, depth: int) -> None:
        """Mark a node as built, and count it if it is repeated. Raises ParameterError beyond the limits."""
        if depth > DEEPEST:
            raise yaml_errors.too_deep(self._file.path, node.line)
        if id(node) in self._built:
            self._aliased_values += 1
            self._aliased_text += len(node.value) if isinstance(node, ScalarNode) else 0
        self._built.add(id(node))
        if self._aliased_values > MOST_ALIASED or self._aliased_text > LARGEST_FILE:
            message = f"aliases expand to more than {MOST_ALIASED:,} values or {LARGEST_FILE >> 20} MiB of text"
            raise unreadable(
                self._file.path,
                node.line,
                message,
                "use fewer aliases (*NAME) inside values that have an anchor (&NAME)",
            )

    def _build_mapping(self, node: MappingNode, location: Location) -> dict[str, Any]:
        """Return a mapping node as a dict. Record lines, keys without a value, and problems in the file."""
        data: dict[str, Any] = {}
        for key_node, value_node in self._merge_entries(node, location, len(location)):
            line = key_node.line
            key = key_node.value if _is_text(key_node) else None
            if not self._file.accepts_key(location, key, line) or key is None:
                continue
            place = (*location, key)
            if key in data:
                self._file.refuse_duplicate(place, line)
                continue
            self._file.lines[place] = line
            if _is_plain(key_node) and (character := _find_lookalike_syntax(key) or characters.lookalike(key, of=":,")):
                self._refuse_lookalike(place, character)
            elif yaml_commas.is_lone(key_node, value_node, self._document) and re.search("[:=]", key):
                self._refuse_joined(location, key, line)
                continue
            if yaml_commas.is_omitted(value_node):
                self._file.omitted.add(place)
            data[key] = self.value(value_node, place)
        return data

    def _merge_entries(self, node: MappingNode, location: Location, depth: int) -> list[tuple[YamlNode, YamlNode]]:
        """Return a mapping's keys and values, with those that `<<` merges in. Note cut values, and refuse bad merges.

        Its own keys take precedence, then those of the earlier mapping (yaml.org/type/merge.html).
        """
        remainders = yaml_commas.remainders(node, self._document)
        self._cut.update(remainders.values())
        entries = [(key, value) for key, value in node.value if key.kind != "merge" and key not in remainders]
        taken = {key.value for key, _ in entries if _is_text(key)}
        for key, merged in ((key, value) for key, value in node.value if key.kind == "merge"):
            for other in merged.value if isinstance(merged, SequenceNode) else [merged]:
                self._count_aliased(other, depth + 1)
                if not isinstance(other, MappingNode):
                    self._file.lines[*location, "<<"] = key.line
                    self._file.refuse((*location, "<<"), "only mappings can be merged", "write `<<: *ANCHOR`")
                    continue
                inherited = self._merge_entries(other, location, depth + 1)
                for name, value in inherited:
                    self._count_aliased(name, depth)
                    if not _is_text(name) or name.value not in taken:
                        entries.append((name, value))
                taken.update(name.value for name, _ in inherited if _is_text(name))
        return entries

    def _build_text(self, node: ScalarNode, location: Location, in_brackets: bool) -> str:
        """Return the text of a scalar. Record a problem if it has an invisible or look-alike character."""
        text: str = node.value
        if node.style in ("|", ">") and text.count("\n") == 1:
            text = text.removesuffix("\n")  # one line in a block means that line
        if location[: len(self._apps)] != self._apps and (character := characters.hidden(text)):
            hint = "write one line of visible characters (`>-` in YAML folds lines into one)"
            self._file.refuse(location, characters.describe_hidden(character), hint)
        elif not node.style and location[-1:] != (_PROSE,):
            comma = characters.lookalike(text, of=",") if in_brackets else None
            if character := _find_lookalike_syntax(text) or comma:
                self._refuse_lookalike(location, character)
        return text

    def _refuse_joined(self, location: Location, entry: str, line: int) -> None:
        """Record a problem for the key `a:b` or `a=b`, under the name `a` alone: the rest may be a secret."""
        place = (*location, re.split("[:=]", entry)[0])
        self._file.lines[place] = line
        self._file.refuse(place, "YAML reads key and value as one key", "write a colon and a blank between them")

    def _refuse_lookalike(self, location: Location, character: str) -> None:
        message, hint = characters.describe_lookalike(character)
        self._file.refuse(location, message, f"{hint}; if it is part of the text, put the text in ASCII quotes")


def _find_lookalike_syntax(text: str) -> str | None:
    """Return a character of an unquoted text that was meant as syntax: a quote around it, or a space at one end."""
    if text.isascii():
        return None
    ends = text[0] + text[-1]
    quoted = characters.as_ascii(ends) in ('""', "''")
    return characters.lookalike(ends, of="\"'" if quoted else " ")


def _is_plain(node: YamlNode) -> bool:
    return isinstance(node, ScalarNode) and not node.style


def _is_text(node: YamlNode) -> bool:
    return isinstance(node, ScalarNode) and node.kind in _TEXTS
