"""Passwords that a function returns, such as tokens that expire."""

from collections.abc import Callable
from contextlib import suppress

from .. import _validate
from .._errors import Unavailable

_MAX_PASSWORD = 16384

Password = str | Callable[[], str] | None


def validate(password: object) -> None:
    """Raise TypeError or ValueError unless the argument is a Password."""
    if callable(password):
        _validate.callback("password", password)
    elif password is not None:
        _check(password)


def read(password: Password) -> str | None:
    """Return the current password. Raise Unavailable if its function fails."""
    if not callable(password):
        return password
    try:
        return _check(password())
    except Exception as error:
        # The message of another library's exception may contain a secret.
        raise Unavailable(f"the password function failed with {type(error).__name__}") from error


def _check(password: object) -> str:
    if text := _validate.text("password", password, _MAX_PASSWORD):
        return text
    raise ValueError("password is empty")


class _PickledFunction:
    """Loads a function only when it is called, so that a child without locks always starts."""

    def __init__(self, function: Callable[[], str]) -> None:
        import pickle

        self._pickled = b""
        with suppress(Exception):  # reported by the call
            self._pickled = pickle.dumps(function)

    def __call__(self) -> str:
        import pickle

        try:
            function: Callable[[], str] = pickle.loads(self._pickled)
        except Exception as error:
            raise TypeError(
                "a child process cannot inherit this password function: "
                "define it at the top level of a module, or call configure in the child"
            ) from error
        return function()


def for_child(password: Password) -> Password:
    """Return the password in a form that can always be pickled."""
    return _PickledFunction(password) if callable(password) else password
