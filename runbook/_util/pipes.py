"""Pipes of POSIX sh that fail if any of their commands does. Facts use them too, and cannot import `remote`."""


def pipeline(*commands: str) -> str:
    """Return one sh command that joins `commands` by pipes. Its status is that of the first of them that fails.

        pipeline(f"base64 -d {heredoc(names)}", "tar -cf - -T -") + " || exit"

    A plain pipe has the status of its last command, and dash has no `pipefail`. A here-document that cannot be written
    fails its command. So does a reader that ends early, such as `head`. `set -e` has no effect within a command.
    The statuses travel on descriptor 7 and the output on 6, so that no file is needed: the disk may be full.
    """
    ends = ("\n" if "\n" in command else " " for command in commands)  # a here-document ends with a line of its own
    stages = (f"{{ ( {command}{end}) 6>&- 7>&- || echo $? >&7; }}" for command, end in zip(commands, ends, strict=True))
    return f'{{ {{ {" | ".join(stages)} >&6; }} 7>&1 | ( read -r _failed || exit 0; exit "$_failed" ); }} 6>&1'
