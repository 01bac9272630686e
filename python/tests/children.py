"""Runs Python programs as child processes and exchanges lines with them."""

import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from support import WINDOWS

_PRELUDE = "import os, signal, sys, threading, time, redlatch; from support import *\n"


class Child(subprocess.Popen[str]):
    """A program in its own process group, with the names of module support in scope."""

    def __init__(self, source: str, *flags: str, **options: Any) -> None:
        super().__init__(
            [sys.executable, *flags, "-c", _PRELUDE + textwrap.dedent(source)],
            cwd=Path(__file__).parent,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
            **options,
        )

    def read(self) -> str:
        """Return the program's next line."""
        assert self.stdout
        line: str = self.stdout.readline()
        assert line, f"the program exited with status {self.wait()}"
        return line.rstrip("\n")

    def proceed(self) -> None:
        """Let the program's next input() return."""
        assert self.stdin
        print(file=self.stdin, flush=True)

    def finish(self) -> list[str]:
        """Wait for the program to succeed, and return its remaining lines."""
        assert self.stdout
        lines = self.stdout.read().splitlines()
        assert self.wait() == 0, lines
        return lines

    def stop(self) -> None:
        """Kill the program and the processes that it forked."""
        with self, suppress(ProcessLookupError, PermissionError):
            if WINDOWS:
                self.kill()
            else:
                os.killpg(self.pid, signal.SIGKILL)


Start = Callable[..., Child]
