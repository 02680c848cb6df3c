"""Runs a program on a terminal of 80 columns, and answers its questions. It knows nothing about guides."""

from __future__ import annotations

import contextlib
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import time
from collections.abc import Mapping

from tests.behave.lab import Done

COMMAND_MAX_S = 600
ROWS, COLUMNS = 24, 80
ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")
# Progress bars erase their rows before they draw them again.
ERASED = re.compile(r"^.*\x1b\[2K", re.MULTILINE)
PASSWORD = "correct horse battery staple"
ANSWERS = [(re.compile(r"\[y/N\] $"), "y"), (re.compile(r"(?i)(password|passphrase|again)[^\n]*: $"), PASSWORD)]


def run(words: list[str], environment: Mapping[str, str], until: str | None = None) -> Done:
    """Returns the exit code and the whole screen output. With `until`, presses Ctrl-C once that text is shown."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
    # The terminal must control the session, or Ctrl-C would send no signal.
    process = subprocess.Popen(["setsid", "--ctty", *words], env=environment, stdin=slave, stdout=slave, stderr=slave)
    os.close(slave)
    received, answered, deadline = b"", 0, time.monotonic() + COMMAND_MAX_S
    try:
        while chunk := read(master, deadline):
            received += chunk
            unanswered = plain(received[answered:])
            answer = next((f"{answer}\n" for question, answer in ANSWERS if question.search(unanswered)), None)
            if until and until in plain(received):
                answer, until = "\x03", None
            if answer:
                os.write(master, answer.encode())
                answered = len(received)
        code = process.wait(max(deadline - time.monotonic(), 0))
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        code = process.wait()
    finally:
        os.close(master)
    return Done(code, plain(received), plain(received))


def read(terminal: int, deadline: float) -> bytes:
    """Returns nothing once the program has closed the terminal, or the deadline has passed."""
    if select.select([terminal], [], [], max(deadline - time.monotonic(), 0))[0]:
        with contextlib.suppress(OSError):
            return os.read(terminal, 65536)
    return b""


def plain(output: bytes) -> str:
    return ESCAPE_SEQUENCE.sub("", ERASED.sub("", output.decode(errors="replace")))
