"""The exceptions that interrupt a synchronous block. The block's exit converts them to LockLost."""


class Interrupted(KeyboardInterrupt):
    """Unwinds a block past `except Exception`.

    It is a KeyboardInterrupt because psycopg cancels its query only for that exception.
    """

    interrupter: object = None  # identifies the block


class FirstInterrupt(Interrupted, Exception):
    """A block's first interrupt, for which handlers such as `except Exception` roll back.

    If a handler swallows it, the enclosing handlers get another.
    """


def is_interruption(error: BaseException) -> bool:
    """Report whether an exception's type shows that the work did not fail by itself."""
    return isinstance(error, Interrupted) or not isinstance(error, (Exception, SystemExit))
