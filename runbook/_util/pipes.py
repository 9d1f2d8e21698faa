"""Pipes of POSIX sh that fail if any of their commands does. Facts use them too, and cannot import `remote`."""

from runbook._util.shell_text import Sh, sh


def pipeline(*commands: str) -> Sh:
    """Return one sh command that joins `commands` by pipes. Its status is that of the first of them that fails.

        pipeline(sh(t"base64 -d {heredoc(names)}"), "tar -cf - -T -")

    A plain pipe has the status of its last command, and dash has no `pipefail`. A here-document that cannot be written
    fails its command. So does a reader that ends early, such as `head`. `set -e` has no effect within a command.
    The statuses travel on descriptor 7 and the output on 6, so that no file is needed: the disk may be full.
    """
    stages = Sh(" | ").join(map(_build_stage, commands))
    return sh(t'{{ {{ {stages} >&6; }} 7>&1 | ( read -r _failed || exit 0; exit "$_failed" ); }} 6>&1')


def _build_stage(command: str) -> Sh:
    end = Sh("\n" if "\n" in command else " ")  # a here-document ends with a line of its own
    return sh(t"{{ ( {Sh(command)}{end}) 6>&- 7>&- || echo $? >&7; }}")
