"""A diff as its values."""

import pytest

from runbook.engine.diff import before_after, unified_diff
from runbook.views.values import list_values


@pytest.mark.parametrize(
    ("before", "after", "rows"),
    [
        (b"30\n", b"40\n", ["30 → 40"]),
        (b"30", b"40\n", ["30 → 40"]),
        (None, b"cpus:2;mem:768\n", ["(none) → cpus:2;mem:768"]),
        (b"40\n", None, ["40 → (none)"]),
        (
            b"# ports\nPORT=5050\nA=1\n",
            b"# ports\nPORT=8150\nB=\n",
            ["PORT: 5050 → 8150", "A: 1 → (none)", "B: (none) → (empty)"],
        ),
        (b"a=1\na=2\n", b"a=3\n", ["a: 1 → (none)", "a: 2 → 3"]),
        (b"40", b"40\n", None),
        (b"a=1\nb=2\n", b"b=2\na=1\n", None),
        (b"one\ntwo\n", b"one\nthree\n", None),
        (None, b"one\ntwo\n", None),
    ],
)
def test_a_file_of_values_reads_former_to_new(before, after, rows):
    assert list_values(unified_diff("/f", before, after)) == rows


def test_named_values_are_paired_and_other_rows_stay():
    diff = before_after({"lab/image:1": ("no such image", "sha256:1"), "mode": ("-", "644")}) + "-/etc/file\n"
    assert list_values(diff) == ["lab/image:1: no such image → sha256:1", "mode: (none) → 644", "-/etc/file"]
