"""`ScriptRunner`: send the scripts of one host over SSH, record those that change it, and count lost connections.

A script consists of *pieces*. The key of a step's piece ends with the index of that step, as in `change-2`. The
*transcript* of an execution has a *frame* for each piece that began: its output and, if it ended, its exit status.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from runbook._util.shell_text import sh
from runbook.engine.applying.fetching import MAX_RECONNECTS
from runbook.engine.applying.host_progress import HostProgress
from runbook.engine.applying.step_run import StepRun
from runbook.engine.undo import host_note
from runbook.errors import RunbookError, StepFailed
from runbook.events import emit_progress
from runbook.hosts.executions import recording
from runbook.hosts.ssh.session import ConnectionLost, DeadlinePassed, ShellBroken, SshSession
from runbook.hosts.ssh.shell import Piece, Transcript
from runbook.hosts.ssh.state_directory import Upload, state_path
from runbook.hosts.ssh.uploads import artifact_size, reporting, take_turn
from runbook.secrets import mask


@dataclass
class ScriptRunner:
    """The SSH executions of one call on one host. The session logs in again by itself after a lost connection.

    progress: the steps of the host, whose labels name the pieces in messages.
    record: the name of the record, under which the host keeps backups.
    seconds: how long a script or an upload may take without progress.
    """

    session: SshSession
    progress: HostProgress
    record: str
    seconds: float
    _failures: int = 0

    def send_probes(self, pieces: Sequence[Piece], exclusive: bool) -> Transcript:
        """Run read-only pieces, and run them again if the connection is lost. Raises the errors of a connection.

        `exclusive` takes the host's lock first, and so waits for a change that is still running.
        """
        while True:
            try:
                return self._execute_pieces(pieces, exclusive)
            except (ConnectionLost, DeadlinePassed) as broken:
                self.count_retry_or_raise(broken)

    def send_changes(self, runs: Sequence[StepRun], pieces: Sequence[Piece]) -> Transcript:
        """Run pieces once, under the host's lock. The record gets those that change these steps, with their output.

        Raises ShellBroken, ConnectionLost and DeadlinePassed with the transcript so far, and the errors of a login.
        """
        sent = [script for run in runs for script in run.record_sending(self.session.name, pieces)]
        try:
            transcript = self._execute_pieces(pieces, exclusive=True)
        except (ShellBroken, ConnectionLost, DeadlinePassed) as broken:
            _record_outputs(sent, broken.transcript)
            raise
        except RunbookError as error:  # of the login, or of the host's lock
            for _, execution in sent:
                execution.end_unrun(error.message)
            raise
        _record_outputs(sent, transcript)
        return transcript

    def send_script(self, script: str, label: str) -> None:
        """Run one script under the host's lock, and record it. Raises StepFailed, and the errors of a connection."""
        execution = recording.sending(self.session.name, label, script)
        piece = Piece("0", script, subject=label, awaited=f'the step "{label}"')
        (frame,) = self.session.execute([piece], self._deadline, exclusive=True).frames.values()
        execution.end(frame.status, frame.printed)
        if frame.status:
            raise StepFailed(mask(frame.err.strip()) or f"exited with status {frame.status}")

    def send_file(self, upload: Upload) -> str:
        """Upload a file, and return its path on the host. Raises StepFailed, and the errors of a connection."""
        with take_turn(artifact_size(upload)):
            return self.session.upload(upload, self._deadline, reporting(self.session.name, upload))

    def count_retry_or_raise(self, broken: ConnectionLost | DeadlinePassed) -> None:
        """Count a broken execution, and return if the caller may try again.

        After a timeout, or more than MAX_RECONNECTS losses, raise `broken` with the running step added to its message.
        """
        self._failures += 1
        if self._failures <= MAX_RECONNECTS and isinstance(broken, ConnectionLost):
            return
        for key, frame in broken.transcript.frames.items():
            if frame.status is None and key != host_note.KEY:
                broken.message = f"{broken.message}; it was running '{self._find_label(key)}'"
        raise broken

    @property
    def _deadline(self) -> float:
        """The time on the monotonic clock by which a script that starts now must end."""
        return time.monotonic() + self.seconds

    def _find_label(self, key: str) -> str:
        """Return the label of the step to which the piece with this key belongs."""
        _, _, index = key.partition("-")
        return self.progress.steps[int(index)].label

    def _execute_pieces(self, pieces: Sequence[Piece], exclusive: bool = False) -> Transcript:
        """Run pieces in one execution, with RUNBOOK_BACKUP set, and report each change as progress when it begins."""
        ended = 0

        def report_progress(word: str, key: str) -> None:
            nonlocal ended
            if word == "end":
                ended += 1
            elif word == "begin" and key.startswith("change-"):
                emit_progress(self._find_label(key), host=self.session.name, done=ended, total=len(pieces))

        backup = sh(t"RUNBOOK_BACKUP={state_path('backup', self.record)}\n")
        return self.session.execute(pieces, self._deadline, report_progress, environment=backup, exclusive=exclusive)


def _record_outputs(sent: Sequence[tuple[Piece, recording.NewExecution]], transcript: Transcript) -> None:
    """Record the status and output of each piece that began. If the script ended, record the others as not run."""
    for piece, execution in sent:
        if frame := transcript.frames.get(piece.key):
            execution.end(frame.status, frame.printed)
        elif transcript.done:
            execution.end_unrun()
