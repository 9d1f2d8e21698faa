"""The fast JSON of records gives the results of the module `json`, also where msgspec alone would not."""

import json

import pytest

from runbook.records import fast_json

ACCEPTED = [
    b'{"b": [], "a": {}, "b": [[], {"c": null}, true]}',
    b"[0.1, -0, -0.0, 1E5, 1e16, 1e-7, 5e-324, 1e-400, 18446744073709551616, -123456789012345678901234567890]",
    '"ノード \\ud83d\\ude00 \\u0000 \x7f \u2028 \\" \\\\ \\/ [1,{}]: "'.encode(),
    b"[NaN, Infinity, -Infinity]",
    b"[1e400]",
    b"\xef\xbb\xbf[1]",
    "[1]".encode("utf-16"),
]
SURROGATES = [b'"\\ud800"', b'"\\udc00\\ud800"', b'"\xed\xa0\x80"']
REFUSED = [b"", b"[1,]", b"01", b"{} {}", b'"\x01"', b'"\xff"', b'{"\xff": 1}', b"1" * 5000]


@pytest.mark.parametrize("text", [*ACCEPTED, *SURROGATES])
def test_reads_the_same_values(text: bytes) -> None:
    assert repr(fast_json.loads(text)) == repr(json.loads(text))  # repr tells 1 from 1.0, and shows the order of keys


@pytest.mark.parametrize("text", [*REFUSED, b"[" * 200_000], ids=lambda text: repr(text[:10]))
def test_refuses_with_the_same_error(text: bytes) -> None:
    with pytest.raises((ValueError, RecursionError)) as expected:
        json.loads(text)
    with pytest.raises(expected.type) as raised:
        fast_json.loads(text)
    assert (raised.type, str(raised.value)) == (expected.type, str(expected.value))


@pytest.mark.parametrize("text", ACCEPTED)
def test_writes_the_same_bytes(text: bytes) -> None:
    value = {"value": json.loads(text), 1: ("a", "b")}
    assert fast_json.indented(value) == json.dumps(value, indent=2, ensure_ascii=False).encode()


@pytest.mark.parametrize("text", SURROGATES)
def test_half_a_surrogate_pair_cannot_be_written(text: bytes) -> None:
    with pytest.raises(UnicodeEncodeError):
        fast_json.indented(json.loads(text))
