"""`runbook backup prune` keeps what the real `restic forget` keeps, on seeded random dates and rules.

restic needs half a second to derive its key for each call. So one call of `restic backup` makes a snapshot, the others
are copies with other times, which the test encrypts as restic's design document describes, and each call of `forget`
judges all histories, one for each host.
"""

import hashlib
import json
import os
import random
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from runbook.cli import main
from runbook.store import Recipients, Store
from tests.support.programs import conda_forge

SEED, SITES, POLICIES = 59, 10, 14
ZONE = "CET-1CEST,M3.5.0,M10.5.0/3"
"""Days begin at another hour than in UTC, and at another one in summer. This form needs no database of zones."""
ENDS = ("2016-03-31 00:30", "2016-01-03 23:40", "2021-01-04 00:10", "2020-02-29 12:00", "2019-12-31 23:30")
"""Local times of newest backups, at the edges of months, leap years and ISO weeks."""


def drawn_history(draw: random.Random, number: int) -> list[datetime]:
    """Return times with gaps from minutes to months, in the local zone."""
    moment = datetime(2024, 1, 1, tzinfo=UTC) - timedelta(minutes=draw.randrange(10**6))
    if number < len(ENDS):
        moment = datetime.fromisoformat(ENDS[number]).astimezone()
    times = []
    for _ in range(draw.randint(1, 45)):
        times.append(moment.astimezone())
        minutes = draw.choice([20, 200, 1440, 1440, 4000, 20_000, 150_000])
        moment -= timedelta(minutes=draw.choice([minutes, draw.randint(1, minutes)]))
    return times


def drawn_policy(number: int) -> list[str]:
    """Return options. Each rule comes alone first, so that no other hides its fault."""
    draw = random.Random(SEED + number)
    counts = {
        rule: draw.choice([1, 2, 3, 5, 12]) for rule in ("last", "hourly", "daily", "weekly", "monthly", "yearly")
    }
    rules = list({**counts, "within": draw.choice(["3d", "36h", "1y2m3d4h"])}.items())
    alone = [*rules, ("within", "1m"), ("monthly", -1)]
    chosen = [alone[number]] if number < len(alone) else draw.sample(rules, draw.randint(2, 5))
    return [f"--keep-{rule}={value}" for rule, value in chosen]


@dataclass(frozen=True)
class Restic:
    directory: Path

    def run(self, *words: str) -> Any:
        program = conda_forge.programs("restic", "restic=0.18") / "restic"
        command = [program, "--repo", self.directory, "--no-cache", "--json", *words]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("RESTIC_")}
        output = subprocess.check_output(command, env=environment | {"RESTIC_PASSWORD": "test"}, text=True)
        return json.loads(output)

    def fill(self, histories: dict[str, list[datetime]]) -> None:
        self.run("init")
        self.run("backup", "--quiet", __file__)
        (first,), key = self.run("snapshots"), self.run("cat", "masterkey")
        for host, times in histories.items():
            for moment in times:
                fields = {"time": moment.isoformat(), "hostname": host, "tree": first["tree"], "paths": first["paths"]}
                sealed = _sealed(json.dumps(fields).encode(), key)
                (self.directory / "snapshots" / hashlib.sha256(sealed).hexdigest()).write_bytes(sealed)
        (self.directory / "snapshots" / first["id"]).unlink()

    def kept(self, options: list[str]) -> set[tuple[str, datetime]]:
        groups = self.run("forget", "--dry-run", "--no-lock", *(word.replace("=-1", "=unlimited") for word in options))
        return {(item["hostname"], datetime.fromisoformat(item["time"])) for group in groups for item in group["keep"]}


def _sealed(content: bytes, key: dict[str, Any]) -> bytes:
    """Return the nonce, the content under AES-256-CTR, and its Poly1305-AES."""
    nonce = os.urandom(16)
    encrypted = Cipher(algorithms.AES(b64decode(key["encrypt"])), modes.CTR(nonce)).encryptor().update(content)
    mask = Cipher(algorithms.AES(b64decode(key["mac"]["k"])), modes.ECB()).encryptor().update(nonce)
    return nonce + encrypted + Poly1305.generate_tag(b64decode(key["mac"]["r"]) + mask, encrypted)


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Restic, Store]]:
    """A repository and a store with the same histories."""
    directory = tmp_path_factory.mktemp("retention")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", ZONE)
        time.tzset()
        draw = random.Random(SEED)
        histories = {f"site{number}": drawn_history(draw, number) for number in range(SITES)}
        restic, store = Restic(directory / "restic"), Store.create(directory / "store")
        restic.fill(histories)
        for site, times in histories.items():
            for moment in times:
                with store.writer(site, Recipients()) as writer:
                    writer.started = moment.astimezone(UTC)
                    writer.add_json("database/content", "rows")
                    writer.parts["database"] = {"holds": ["table shop.orders"]}
                    writer.finish()
        yield restic, store
    time.tzset()


@pytest.mark.parametrize("options", [drawn_policy(number) for number in range(POLICIES)], ids=" ".join)
def test_prune_keeps_what_restic_keeps(both: tuple[Restic, Store], options: list[str]) -> None:
    restic, store = both
    result = CliRunner().invoke(main, ["backup", "prune", str(store.root), *options, "--dry-run", "--json"])
    backups = json.loads(result.stdout)["backups"]
    kept = {(item["site"], datetime.fromisoformat(item["started"])) for item in backups if item["keep"]}
    assert SITES <= len(kept) < len(backups)
    assert kept == restic.kept(options)
