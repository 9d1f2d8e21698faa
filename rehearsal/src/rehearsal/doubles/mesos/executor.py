#!/usr/bin/env -S python3 -IS
"""mesos-executor: runs one task as a process of its own, so that the task outlives restarts of the slave.

It reads its order as JSON from standard input:

- `argv`, `env`, `user` (or null): the command of the task
- `banner`: lines for the sandbox's stdout
- `exit`: the file for the outcome: `{"status": exit status or negative signal number, "killed": bool}`, or
  `{"error": cause}` if the task did not start
- `stop`: a command that ends the task instead of SIGTERM, or null
- `grace`: seconds between SIGTERM and SIGKILL
- `ready`: a file descriptor that gets a byte once the task has started
- `lifeline`: the read end of a pipe that closes when the slave ends. The task is killed then. Null lets it run on

SIGTERM to the executor kills the task.
"""

import contextlib
import ctypes
import json
import os
import pwd
import select
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

SYS_PIDFD_OPEN = 434  # on x86-64 and on Arm (asm-generic/unistd.h)


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when a process ends. Raises OSError, such as ProcessLookupError.

    The Python of conda-forge is built without `os.pidfd_open`.
    """
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def main() -> None:
    order: dict[str, Any] = json.load(sys.stdin)
    for line in order["banner"]:
        print(line, flush=True)
    wake, waker = os.pipe()
    os.set_blocking(waker, False)
    signal.set_wakeup_fd(waker)
    signal.signal(signal.SIGTERM, lambda number, frame: None)
    try:
        group = pwd.getpwnam(order["user"]).pw_gid if order["user"] else None  # as `os::su` of stout
        # In a session of its own, all processes of the task can be signalled at once.
        child = subprocess.Popen(
            order["argv"],
            env=order["env"],
            user=order["user"],
            group=group,
            stdin=subprocess.DEVNULL,
            start_new_session=True,
        )
    except (OSError, LookupError, ValueError) as error:
        _write_outcome(order, {"error": str(error)})
        return
    print(f"Forked command at {child.pid}", flush=True)
    with contextlib.suppress(BrokenPipeError):  # the slave has ended; after its restart it finds this executor
        os.write(order["ready"], b"1")
    os.close(order["ready"])
    killed = _wait(child, order, wake)
    status = child.wait()
    ended = f"terminated with signal {signal.strsignal(-status)}" if status < 0 else f"exited with status {status}"
    print(f"Command {ended} (pid: {child.pid})", flush=True)
    _write_outcome(order, {"status": status, "killed": killed})


def _wait(child: subprocess.Popen[bytes], order: dict[str, Any], wake: int) -> bool:
    """Wait until the task has ended. Kill it on SIGTERM, or when the lifeline closes.

    Returns whether the task was killed.
    """
    ended = pidfd_open(child.pid)
    poll = select.poll()
    poll.register(ended, select.POLLIN)
    poll.register(wake, select.POLLIN)
    if order["lifeline"] is not None:
        poll.register(order["lifeline"], select.POLLIN | select.POLLHUP)
    if ended in dict(poll.poll()):
        return False
    if order["stop"]:
        subprocess.run(order["stop"], check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    else:
        _terminate(child.pid)
    last = select.poll()
    last.register(ended, select.POLLIN)
    if not last.poll(order["grace"] * 1000):
        os.killpg(child.pid, signal.SIGKILL)
    return True


def _terminate(pid: int) -> None:
    """Send SIGTERM to a task, and print what Mesos 0.28 prints. Its tree also has the descendants of the process."""
    command = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ")
    print(f"Received killTask\nShutting down\nSending SIGTERM to process tree at pid {pid}", flush=True)
    os.killpg(pid, signal.SIGTERM)
    print(f"Sent SIGTERM to the following process trees:\n[ \n--- {pid} {command}\n]", flush=True)


def _write_outcome(order: dict[str, Any], outcome: dict[str, Any]) -> None:
    file = Path(order["exit"])
    new = file.with_suffix(".new")
    new.write_text(json.dumps(outcome), encoding="utf-8")
    new.replace(file)


if __name__ == "__main__":
    main()
