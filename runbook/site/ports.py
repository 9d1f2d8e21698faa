"""Sets of TCP ports as ranges: in parameter files, in the flags of Mesos, and in its answers."""

import itertools
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import Any

from pydantic import GetCoreSchemaHandler
from pydantic_core import CoreSchema, core_schema

from runbook.site.values import refusal

_SPAN = r"\s*(\d+)\s*-\s*(\d+)\s*"


class PortRanges:
    """A set of ports in the normal form of Mesos: ranges in ascending order, none touching the next.

    Both ends of a range belong to it. `str()` writes it as the flags of Mesos accept it: `[8401-8599,8601-9100]`.
    """

    __slots__ = ("_size", "spans")

    def __init__(self, spans: Iterable[tuple[int, int]] = ()) -> None:
        joined: list[tuple[int, int]] = []
        for begin, end in sorted(spans):
            if begin > end:
                raise ValueError(f"the range {begin}-{end} begins after its end")
            if joined and begin <= joined[-1][1] + 1:
                joined[-1] = joined[-1][0], max(joined[-1][1], end)
            else:
                joined.append((begin, end))
        self.spans = tuple(joined)
        self._size = sum(end - begin + 1 for begin, end in joined)

    @classmethod
    def of(cls, ports: Iterable[int]) -> PortRanges:
        return cls((port, port) for port in ports)

    @classmethod
    def parse(cls, text: str) -> PortRanges:
        """Parse ranges as an operator may write them: `[8401-8599,8601-9100]`, `8000-9100`, `8080`.

        Raises ValueError, with a hint, for anything else and for ranges that overlap.
        """
        spans: list[tuple[int, int]] = []
        for part in re.sub(r"^\s*\[(.*)\]\s*$", r"\1", text).split(","):
            match = re.fullmatch(r"\s*(\d{1,5})\s*(?:-\s*(\d{1,5})\s*)?", part, re.ASCII)
            if match is None:
                raise refusal(f"{text!r} is not a list of port ranges", 'write, for instance, "[8401-8599,8601-9100]"')
            begin, end = int(match[1]), int(match[2] or match[1])
            if wrong := [port for port in (begin, end) if not 1 <= port <= 65535]:
                raise refusal(f"{wrong[0]} is not a port", "write a number from 1 to 65535")
            if begin > end:
                raise refusal(f"{begin}-{end} begins after its end", f"write {end}-{begin}")
            spans.append((begin, end))
        for (begin, end), (following, last) in itertools.pairwise(sorted(spans)):
            if following <= end:
                raise refusal(f"{begin}-{end} and {following}-{last} overlap", f"write {begin}-{max(end, last)}")
        return cls(spans)

    @classmethod
    def of_mesos(cls, text: str | None) -> PortRanges:
        """Parse ranges as Mesos writes them: `[8401-8599, 8601-9100]`. Raises ValueError for any other text.

        None is the empty set, because Mesos omits empty resources.
        """
        text = text or "[]"
        if not re.fullmatch(rf"\s*\[?(?:{_SPAN}(?:,{_SPAN})*|\s*)\]?\s*", text) or text.count("[") != text.count("]"):
            raise ValueError(f"{text!r} is not a list of ranges such as [8401-8599, 8601-9100]")
        return cls((int(begin), int(end)) for begin, end in re.findall(_SPAN, text))

    def __str__(self) -> str:
        return f"[{','.join(f'{begin}-{end}' for begin, end in self.spans)}]"

    def __repr__(self) -> str:
        return f"PortRanges({list(self.spans)})"

    def __eq__(self, other: object) -> bool:
        return self.spans == other.spans if isinstance(other, PortRanges) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.spans)

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[int]:
        for begin, end in self.spans:
            yield from range(begin, end + 1)

    def __contains__(self, port: object) -> bool:
        if not isinstance(port, int):
            return False
        index = bisect_right(self.spans, port, key=lambda span: span[0]) - 1
        return index >= 0 and port <= self.spans[index][1]

    def __or__(self, other: PortRanges) -> PortRanges:
        return PortRanges((*self.spans, *other.spans))

    def __sub__(self, other: PortRanges) -> PortRanges:
        rest: list[tuple[int, int]] = []
        cuts = list(other.spans)
        for begin, end in self.spans:
            while cuts and cuts[0][1] < begin:
                cuts.pop(0)
            for cut_begin, cut_end in cuts:
                if cut_begin > end:
                    break
                if begin < cut_begin:
                    rest.append((begin, cut_begin - 1))
                begin = cut_end + 1
            if begin <= end:
                rest.append((begin, end))
        return PortRanges(rest)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(
            cls._parse_parameter, serialization=core_schema.to_string_ser_schema()
        )

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: object, handler: object) -> dict[str, object]:
        return {"type": ["string", "integer", "array"]}

    @classmethod
    def _parse_parameter(cls, value: Any) -> PortRanges:
        if isinstance(value, PortRanges):
            return value
        return cls.parse(",".join(map(str, value)) if isinstance(value, list) else str(value))
