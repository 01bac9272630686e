"""Runs the redlatch command as ``python -m redlatch``."""

import os
import signal
import sys

from redlatch import _binary


def main() -> None:
    """Replace this process with the command, so that it receives signals directly."""
    try:
        path = _binary.find()
        # Python ignores these signals, and exec preserves that.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)
        os.execv(path, [path, *sys.argv[1:]])
    except OSError as error:
        print(f"redlatch: {error}", file=sys.stderr)
        sys.exit(127)  # as in a shell; 1 would mean "not held" to a caller of is-held


if __name__ == "__main__":
    main()
