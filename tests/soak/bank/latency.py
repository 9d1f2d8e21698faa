"""Run a program, and pass its output on as late as a network would. Clients can then get between two requests."""

import os
import subprocess
import sys
import time

SECONDS = 0.01

if __name__ == "__main__":
    with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, bufsize=0) as program:
        os.close(0)  # the sender must notice when the program has ended
        while chunk := program.stdout.read(1 << 16):
            time.sleep(SECONDS)
            sys.stdout.buffer.write(chunk)
            sys.stdout.buffer.flush()
    sys.exit(program.returncode)
