"""`mask` and `mask_data`: known values, then structure, then names."""

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch
from urllib.parse import quote

import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st

from runbook.secrets import Redactor, mask, mask_data, masking
from runbook.views.tables import Table


@contextmanager
def known(value: str) -> Iterator[None]:
    redactor = Redactor()
    redactor.register(value)
    with patch.multiple(masking, **{name: getattr(redactor, name) for name in ("redact", "redact_cut", "redact_data")}):
        yield


# Only a secret has these letters, so any part of it that survives is seen.
LETTERS = "JQZ"
SECRETS = st.builds("J{}Z".format, st.text(LETTERS + " \"'\\=:@/$,;{}[]-", min_size=2, max_size=12))
TEXTS = [
    "{}",
    "docker run -e DB_PASSWORD={} -v /a:/b image",
    "docker run --env=A={}",
    "x --password {} --other",
    'x --password="{}"',
    "Environment='A_TOKEN={}' B=2",
    "secret: {}\nnext",
    "zk://me:{}@node1/mesos",
    '["--password", "{}"]',
    '{{"key": "API_TOKEN", "value": "{}"}}',
    'user_super="{}";',
    "mysql -uroot -p{} -e 'select 1'",
]
ENCODINGS = [str, shlex.quote, json.dumps, repr, quote]


@given(SECRETS, st.lists(st.tuples(st.sampled_from(TEXTS), st.sampled_from(ENCODINGS)), min_size=1, max_size=3))
def test_no_part_of_a_known_value_survives_in_a_text(secret: str, places: list[Any]) -> None:
    text = " ".join(template.format(encode(secret)) for template, encode in places)
    with known(secret):
        assert not set(mask(text)) & set(LETTERS)


@given(SECRETS, st.data())
def test_no_part_of_a_known_value_survives_in_data(secret: str, draw: st.DataObject) -> None:
    texts = st.sampled_from([*(text.format(secret) for text in TEXTS), "-e", "--password", "env", "key", "value"])
    data = draw.draw(st.recursive(texts, lambda inner: st.lists(inner) | st.dictionaries(texts, inner), max_leaves=8))
    with known(secret):
        assert not set(json.dumps(mask_data(data))) & set(LETTERS)


def definitions(secret: str) -> list[Any]:
    return [
        {"args": ["--password", secret, "--port", "1"]},
        {"args": [f"--password={secret}"]},
        {"args": ["run", "-e", f"ANY={secret}", "image"]},
        {"args": [f"--env=ANY={secret}"]},
        {"labels": [{"key": "API_TOKEN", "value": secret}]},
        {"labels": {"API_TOKEN": secret}},
        [{"value": secret, "name": "db.password"}],
        {"parameters": [{"key": "env", "value": f"ANY={secret}"}]},
        {"env": {"ANY": secret, "name": secret}},
        {"environment": {"variables": [{"name": "ANY", "value": secret}]}},
        {"Config": {"Env": [f"ANY={secret}"]}},
        {"secrets": [{"key": secret, "name": "a"}]},
        {"password": [{"key": secret}]},
        {"flags": {"executor_environment_variables": json.dumps({"ANY": secret})}},
        {"args": ["--executor_environment_variables", json.dumps({"ANY": secret})]},
        {"args": [f"--executor_environment_variables={json.dumps({'ANY': secret})}"]},
        {"auths": {"registry": {"auth": secret}}},
    ]


@given(SECRETS)
def test_structure_finds_a_value_that_is_not_known(secret: str) -> None:
    for data in definitions(secret):
        logged = f"INFO received {json.dumps(data)} from node1"
        for result in (json.dumps(mask_data(data)), mask(logged), mask(json.dumps(data, indent=2))):
            assert not set(result) & set(LETTERS), data


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("docker run -e ENCRYPTION=a b c -e B=2 -v /a:/b x", "docker run -e ENCRYPTION=*** -e B=*** -v /a:/b x"),
        ("docker run -e EMPTY= -v /a:/b", "docker run -e EMPTY= -v /a:/b"),
        ("docker run --env A=b image", "docker run --env A=*** image"),
        ("docker run --env='A=b c' -eB=c image", "docker run --env='A=***' -eB=*** image"),
        ('docker run -e A="b c" image -x', 'docker run -e A="***" image -x'),
        ("['x', '--token', 'a b', '-e', 'A=b c']", "['x', '--token', '***', '-e', 'A=***']"),
        ('labels { key: "API_TOKEN" value: "a b" }', 'labels { key: "API_TOKEN" value: "***" }'),
        ('variables {\n name: "A"\n value: "b"\n}', 'variables {\n name: "A"\n value: "***"\n}'),
        ('[{"key": "API_TOKEN", "value": "cut he', '[{"key": "API_TOKEN", "value": ***'),
        ('got {"env":{"A":"b"},"id":"/x"}.', 'got {"env": {"A": "***"}, "id": "/x"}.'),
        ('Server { x required user_super="a b"; };', 'Server { x required user_super="***"; };'),
        ('password: ["a b", "c"] x', 'password: ["***", "***"] x'),
        ("password: ['a b', 'c'] x", "password: *** x"),
        ('password: ["cut', "password: ***"),
        ("docker run -e A=-Xmx1g -Ddb.key=b --key c -v /a:/b x", "docker run -e A=*** -v /a:/b x"),
        ("docker run -e A=-Xmx1g -Ddb.key=b --cpu-shares=1 x", "docker run -e A=*** --cpu-shares=1 x"),
        ("docker run -e A=-Xmx1g -Ddb.key=b x\nnext", "docker run -e A=***\nnext"),
        ('--executor_environment_variables={"A":"b"} -x', '--executor_environment_variables={"A": "***"} -x'),
        ('--executor_environment_variables="{"A":"b"}"', '--executor_environment_variables="{"A": "***"}"'),
        (r'--executor_environment_variables="{\"A\":\"b\"}" -x', '--executor_environment_variables="***" -x'),
        ('--executor_environment_variables={"A":"cut he', "--executor_environment_variables=***"),
        ("password = heron", "password = ***"),
        ("-Dzookeeper.X.superDigest=super:abc y", "-Dzookeeper.X.superDigest=*** y"),
        ("Authorization: Basic YTpi", "Authorization: Basic ***"),
        ("mysqldump -uroot -P3306 -pheron db", "mysqldump -uroot -P3306 -p*** db"),
        ("curl -s -u me:heron http://x/", "curl -s -u *** http://x/"),
        ("docker login -u me -p heron x", "docker login -u me -p *** x"),
    ],
)
def test_texts_keep_everything_but_the_secret(text: str, masked: str) -> None:
    assert mask(text) == masked
    assert mask(masked) == masked


@pytest.mark.parametrize(
    "text",
    [
        "sudo: a password is required",
        "sudo: 1 incorrect password attempt",
        "Access denied for user 'root'@'node1' (using password: YES)",
        "x -enable=true --node-e A=b",
        'got {"id":"/x","labels":[{"key":"rack","value":"a"}]}',
        '[{"' * 5000,
    ],
    ids=lambda text: text[:20],
)
def test_a_text_without_a_secret_is_unchanged(text: str) -> None:
    assert mask(text) == text


def test_a_known_value_is_masked_where_the_host_has_cut_the_line() -> None:
    with known("grey heron flies"):
        assert mask(f"{'x' * 390} grey hero\nthe grey") == f"{'x' * 390} ***\nthe grey"


def test_logs_in_a_table_are_masked() -> None:
    table = Table(pd.DataFrame({"host": ["node1"], "last lines": ["x --password heron"]}), logs=("last lines",))
    assert table.frame.to_dict("records") == [{"host": "node1", "last lines": "x --password ***"}]


def test_data_keeps_names_and_shape() -> None:
    data = {"args": ("--token", "--port", 1), "Env": ["A=b"], "parameters": [{"key": "env", "value": "A=b"}], "n": None}
    assert mask_data(data) == data | {"Env": ["A=***"], "parameters": [{"key": "env", "value": "A=***"}]}


def test_a_known_value_that_is_part_of_a_name_does_not_hide_the_name() -> None:
    with known("password"):
        assert mask("x --password heron db_password=heron") == "x --*** *** db_***=***"
        assert mask_data(["--password", "heron", {"password": "heron"}]) == ["--***", "***", {"***": "***"}]
