"""Run the commands of the product, as an operator would, and collect what they left."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pyrage

from rehearsal.waiting import until

from . import backups, journal
from .cluster import Cluster
from .observations import Audit, Run, Snapshot
from .schedule import HOSTS, Command, Parameters, Scale

LIMIT = 1200.0
"""Seconds after which a command counts as hanging, and is killed."""
STORE, IDENTITY, RECIPIENT = "backups", "identity.txt", "recipient.txt"


def words(command: Command, site: str, record: str) -> list[str]:
    """Return the arguments of `runbook`. `record` is that of the command before."""
    approvals = ["--yes"] * command.yes + [word for gate in command.approve for word in ("--approve", gate)]
    if command.follows in ("--resume", "--retry-failed"):
        mode = ["--mode", command.mode] * (command.follows == "--retry-failed")
        return ["rollout", command.follows, record, *mode, *approvals]
    if command.operation == "backup":
        return [
            "backup",
            "make",
            site,
            "--directory",
            STORE,
            "--recipient",
            RECIPIENT,
            "--only",
            ",".join(command.parts),
        ]
    if command.operation == "restore":
        selection = {
            "--directory": (STORE,),
            "--identity": (IDENTITY,),
            "--apps": command.apps,
            "--images": command.images,
            "--databases": command.databases,
        }
        given = [word for name, values in selection.items() if values for word in (name, ",".join(values))]
        return [
            "restore",
            site,
            *(["--plan", record] if command.follows else given),
            "--mode",
            command.mode,
            *approvals,
        ]
    if command.operation:
        hosts = ["-p", f"hosts={','.join(command.hosts)}"] if command.hosts else []
        return ["operate", command.operation, site, *hosts, "--mode", command.mode, *approvals]
    options = {
        "--mode": command.mode,
        "--chapters": command.chapters and "-".join(map(str, command.chapters)),
        "--from": command.bounds and command.bounds[0],
        "--to": command.bounds and command.bounds[1],
        "--hosts": None if command.hosts is None else ",".join(command.hosts),
        "--max-errors": command.max_errors,
        "--plan": record if command.follows else None,
    }
    given = [word for name, value in options.items() if value is not None for word in (name, str(value))]
    return ["rollout", site, *given, *approvals]


class Product:
    """The `runbook` of a checkout, which works in `directory`: parameters, records and the output of each command.

    For a version without `--approve`, approvals go into the parameters, and `--yes` stands for `--plan`.
    """

    def __init__(self, checkout: Path, directory: Path, cluster: Cluster, scale: Callable[[Scale], None]) -> None:
        self._checkout, self._directory, self._cluster, self._scale = checkout, directory, cluster, scale
        self._outputs = directory / "outputs"
        self._outputs.mkdir()
        (directory / "logs").mkdir()
        (directory / "notebooks").symlink_to(checkout / "notebooks")
        self._key = pyrage.x25519.Identity.generate()
        (directory / IDENTITY).touch(mode=0o600)
        (directory / IDENTITY).write_text(f"{self._key}\n")
        (directory / RECIPIENT).write_text(f"{self._key.to_public()}\n")
        self._count, self._record = 0, ""
        self._has_approve = "--approve" in self._output("rollout", "--help").stdout

    def run(self, number: int, command: Command, parameters: Parameters, started: Callable[[list[str]], None]) -> Run:
        """Run a command of round `number`, and wait until nothing of it is left on the nodes."""
        command, arguments = self._prepare(command, parameters)
        lengths = {record: len(journal.lines(record)) for record in self._outputs.glob("*/")}
        previous = self._outputs / self._record

        def written() -> tuple[str, list[bytes]]:
            new = [record for record in self._outputs.glob("[!.]*/") if record not in lengths]
            records = [previous] if command.follows == "--resume" and self._record else new
            lines = journal.lines(records[0])[lengths.get(records[0], 0) :] if records else []
            return (records[0].name if lines else ""), lines

        self._count += 1
        log = self._directory / "logs" / f"{self._count:03}.txt"
        before, begin = self._snapshot(command), time.time()
        started(arguments)
        with log.open("w") as output, self._start(arguments, stdout=output, stderr=subprocess.STDOUT) as process:
            try:
                killed = self._attend(process, command, lambda: len(written()[1]))
            finally:
                process.kill()
        until(self._nodes_are_idle, seconds=LIMIT, pause=0.5)
        record, lines = written()
        shown = journal.events(journal.lines(previous)) if command.follows == "--plan" else []
        self._record = record or self._record
        return Run(
            round=number,
            command=command,
            words=arguments,
            parameters=dict(parameters),
            begin=begin,
            end=time.time(),
            status=process.returncode,
            killed=killed and process.returncode < 0,
            traceback="Traceback (most recent call last)" in log.read_text(),
            record=record,
            events=journal.events(lines),
            head=journal.digest(lines[-1]) if lines else "",
            reviewed=[event["plan"] for event in shown if event["event"] == "gate_expected"],
            before=before,
            after=self._snapshot(command),
        )

    def forget_record(self) -> None:
        """Keep the commands of a new round from continuing the record of an earlier one."""
        self._record = ""

    def audit(self) -> list[Audit]:
        """Examine all records. `runbook record verify` first closes those of killed commands."""
        result = self._output("record", "verify", "outputs")
        audits = []
        for record in sorted(path for path in self._outputs.glob("[!.]*/") if journal.lines(path)):
            own = self._output("record", "verify", f"outputs/{record.name}") if result.returncode else result
            hashes = [journal.digest(line) for line in journal.lines(record)]
            verdict = own.stdout + own.stderr if own.returncode else ""
            audits.append(Audit(record.name, hashes, journal.breaks(record), not own.returncode, verdict))
        if result.returncode and all(audit.verified for audit in audits):
            audits.append(Audit("outputs", [], [], False, result.stdout + result.stderr))
        return audits

    def _snapshot(self, command: Command) -> Snapshot:
        uses_store = command.operation in ("backup", "restore")
        saved = backups.read(self._directory / STORE, self._key) if uses_store else {}
        return replace(self._cluster.snapshot(), backups=saved)

    def _prepare(self, command: Command, parameters: Parameters) -> tuple[Command, list[str]]:
        """Write the parameter file. Return the command as this version can run it, and its arguments."""
        site, record = self._directory / "site.yml", f"outputs/{self._record or 'none'}"
        if self._has_approve:
            self._cluster.write_parameters(site, parameters)
            return command, [*words(command, site.name, record), *["--no-input"] * (command.operation != "backup")]
        if command.follows == "--plan":
            command = replace(command, follows="", yes=True)
        self._cluster.write_parameters(site, parameters, tuple(set(command.approve) - {"restart-stateful-app"}))
        accept = ["--accept-changes"] * (command.follows == "--resume")
        return command, [*words(replace(command, approve=()), site.name, record), *accept]

    def _attend(self, process: subprocess.Popen[str], command: Command, lines: Callable[[], int]) -> bool:
        """Wait for a command, and disturb it as scheduled. Return whether it was killed for that."""

        def has_ended(seconds: float) -> bool:
            try:
                process.wait(seconds)
            except subprocess.TimeoutExpired:
                return False
            return True

        deadline = time.monotonic() + LIMIT
        if meanwhile := command.meanwhile:
            while not has_ended(0.2) and lines() < meanwhile.lines and time.monotonic() < deadline:
                continue
            if not has_ended(meanwhile.seconds):
                if meanwhile.scale is None:
                    return True
                self._scale(meanwhile.scale)
        has_ended(deadline - time.monotonic())
        return False

    def _nodes_are_idle(self) -> bool:
        """Return whether no script of the product runs: one that has begun outlives a killed command."""
        return not any(self._cluster.run(host, "pgrep -fx '/bin/sh -s' || true") for host in HOSTS)

    def _start(self, arguments: list[str], **streams: object) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [str(Path(sys.executable).with_name("runbook")), *arguments],
            cwd=self._directory,
            env=os.environ | {"PYTHONPATH": str(self._checkout)},
            stdin=subprocess.DEVNULL,
            text=True,
            **streams,
        )

    def _output(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        with self._start(list(arguments), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            stdout, stderr = process.communicate()
        return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)
